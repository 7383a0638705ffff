# Objects whose fields have many different types.
apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: v1
kind: Pod
metadata: {name: web, namespace: shop, labels: {app: web, canary: "yes"}}
spec:
  securityContext: {runAsUser: 0, runAsNonRoot: false}
  containers:
  - name: web
    image: example.com/web:1
    command: [sh, -c, "echo one\necho two\n"]
    env:
    - {name: EMPTY, value: ""}
    - {name: TOKEN, valueFrom: {secretKeyRef: {name: db, key: password}}}
    resources: {requests: {cpu: 250m, memory: 64Mi}}
    readinessProbe: {httpGet: {path: /, port: http}}
    livenessProbe: {tcpSocket: {port: 8080}}
  volumes:
  - {name: scratch, emptyDir: {}}
  - {name: settings, configMap: {name: settings}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop}
spec:
  replicas: 0
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: "example.com/web:1"}]}
---
apiVersion: v1
kind: PodTemplate
metadata: {name: web, namespace: shop}
template:
  spec: {containers: [{name: web, image: "example.com/web:1"}]}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {selector: {app: web}, ports: [{port: 80, targetPort: http}]}
---
apiVersion: v1
kind: Secret
metadata: {name: db, namespace: shop}
stringData: {password: hunter2, empty: ""}
---
apiVersion: v1
kind: Node
metadata: {name: one}
spec: {taints: [{key: busy, effect: NoExecute, timeAdded: "2026-01-02T03:04:05Z"}]}
status: {capacity: {cpu: "2"}, conditions: [{type: Ready, status: "True"}]}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: data}
spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], csi: {driver: example.com, volumeHandle: "1"}}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: report, namespace: shop}
spec:
  schedule: "*/5 * * * *"
  jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: report, image: "example.com/report:1"}]}}}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: shelves.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: shelves, kind: Shelf}
  versions:
  - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
