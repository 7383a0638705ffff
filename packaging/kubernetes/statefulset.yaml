# Three members in Kubernetes, without TLS. Each has a stable name and a volume. They find each
# other by the headless service.
#
#   kubectl apply -f packaging/kubernetes/statefulset.yaml
#   kubectl exec holdfast-0 -- holdfast endpoint status --cluster --write-out=table
#
# Clients use http://holdfast:2379. Every pod in the same namespace may read and delete all keys until
# authentication is enabled. A NetworkPolicy keeps other pods out, if the network plugin supports
# policies. To admit another namespace: kubectl label namespace NAME holdfast-client=true
#
# The chart in packaging/helm also has TLS and backups. This file is made from it:
#   cd packaging && go test -run TestManifestIsCurrent -rewrite

# Kubernetes enforces this only if its network plugin supports policies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: "holdfast"
  labels: {"app":"holdfast","app.kubernetes.io/instance":"holdfast","app.kubernetes.io/name":"holdfast"}
spec:
  podSelector:
    matchLabels: {app: "holdfast"}
  policyTypes: [Ingress]
  ingress:
    # Clients: the pods of this namespace, and of each namespace with this label.
    - ports: [{port: 2379}]
      from:
        - podSelector: {}
        - namespaceSelector:
            matchLabels: {holdfast-client: "true"}
    - ports: [{port: 2380}]
      from:
        - podSelector:
            matchLabels: {app: "holdfast"}
    # Probes and metrics. This port serves no keys.
    - ports: [{port: 2381}]
---
apiVersion: v1
kind: Service
metadata:
  name: "holdfast"
  labels: {"app":"holdfast","app.kubernetes.io/instance":"holdfast","app.kubernetes.io/name":"holdfast"}
spec:
  type: ClusterIP
  selector: {app: "holdfast"}
  ports:
    - {name: client, port: 2379}
---
apiVersion: v1
kind: Service
metadata:
  name: "holdfast-members"
  labels: {"app":"holdfast","app.kubernetes.io/instance":"holdfast","app.kubernetes.io/name":"holdfast"}
spec:
  clusterIP: None
  # Members have to find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: {app: "holdfast"}
  ports:
    - {name: client, port: 2379}
    - {name: peer, port: 2380}
    - {name: metrics, port: 2381}
---
# The members are not listed in the pods' template, so a change of their number restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: "holdfast-members"
  labels: {"app":"holdfast","app.kubernetes.io/instance":"holdfast","app.kubernetes.io/name":"holdfast"}
  annotations: {"helm.sh/resource-policy":"keep","holdfast/defaults":"1","holdfast/replicas":"3","holdfast/scheme":"http"}
data:
  initial-cluster: holdfast-0=http://holdfast-0.holdfast-members:2380,holdfast-1=http://holdfast-1.holdfast-members:2380,holdfast-2=http://holdfast-2.holdfast-members:2380
  initial-cluster-state: new
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "holdfast"
  labels: {"app":"holdfast","app.kubernetes.io/instance":"holdfast","app.kubernetes.io/name":"holdfast"}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: "holdfast"}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: "holdfast"
  labels: {"app":"holdfast","app.kubernetes.io/instance":"holdfast","app.kubernetes.io/name":"holdfast"}
  annotations: {"holdfast/template":"1013a222d39ed50e"}
spec:
  serviceName: holdfast-members
  replicas: 3
  # All members of a new cluster are needed for the first election, so none waits for the one
  # before.
  podManagementPolicy: Parallel
  # A change restarts no member by itself. Delete the pods one after another, and wait until each
  # is ready.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app: "holdfast"}
  template:
    metadata:
      labels: {"app":"holdfast","app.kubernetes.io/instance":"holdfast","app.kubernetes.io/name":"holdfast"}
    spec:
      terminationGracePeriodSeconds: 17
      # Without it Kubernetes puts HOLDFAST_PORT and the like into the environment, for the services
      # of this name.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: "holdfast"}
      containers:
        - name: holdfast
          image: "holdfast:latest"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            readOnlyRootFilesystem: false
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: MEMBER_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: INITIAL_CLUSTER
              valueFrom: {configMapKeyRef: {name: holdfast-members, key: initial-cluster}}
            - name: INITIAL_CLUSTER_STATE
              valueFrom: {configMapKeyRef: {name: holdfast-members, key: initial-cluster-state}}
            # Until the Service has dropped a stopping pod, clients may still connect to it. Older images
            # would refuse a flag, and Kubernetes has a preStop sleep only since 1.30.
            - {name: HOLDFAST_SHUTDOWN_DELAY, value: 5s}
          args:
            - serve
            - --name=$(POD)
            - --data-dir=/data/member
            - --log-format=json
            - --listen-client-urls=http://0.0.0.0:2379
            - --advertise-client-urls=http://$(POD).holdfast-members.$(MEMBER_NAMESPACE).svc:2379
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --listen-peer-urls=http://0.0.0.0:2380
            - --initial-advertise-peer-urls=http://$(POD).holdfast-members:2380
            - --initial-cluster-token=holdfast
            - --initial-cluster-state=$(INITIAL_CLUSTER_STATE)
            - --initial-cluster=$(INITIAL_CLUSTER)
            - --auto-promote-learners
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          # This port answers from the first moment. A member that takes over a large state, or
          # waits for the others, is alive and not ready, however long that takes; /readyz says what
          # it waits for. A check may take 7 s, as any request; the default timeout is 1 s.
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 8
            failureThreshold: 30
          # With "linked", a restarted member first reaches all others that run, although DNS caches
          # their old addresses. Evictions ignore minReadySeconds, and so do older rollouts of Parallel pods.
          readinessProbe:
            httpGet: {path: "/readyz?linked", port: metrics}
            periodSeconds: 5
            timeoutSeconds: 8
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 8
            failureThreshold: 6
          resources: {"requests":{"cpu":"100m","memory":"512Mi"}}
          volumeMounts:
            - {name: data, mountPath: /data}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 8Gi}}
