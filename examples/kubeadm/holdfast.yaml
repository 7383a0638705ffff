# A member that follows kubeadm's etcd; docs/operations/kubernetes.md has the steps. Put in your image, the list of
# your nodes, and this node's name and address in --name and the four URL settings after it.
# There is no liveness probe, because the first copy of a large etcd takes minutes.
apiVersion: v1
kind: Pod
metadata: {name: holdfast, namespace: kube-system}
spec:
  hostNetwork: true
  priorityClassName: system-node-critical
  containers:
  - name: holdfast
    command:
    - /usr/bin/holdfast
    - serve
    - --name=node-1
    - --listen-client-urls=https://127.0.0.1:2479,https://10.0.0.1:2479
    - --advertise-client-urls=https://10.0.0.1:2479
    - --listen-peer-urls=https://10.0.0.1:2480
    - --initial-advertise-peer-urls=https://10.0.0.1:2480
    - --initial-cluster=node-1=https://10.0.0.1:2480,node-2=https://10.0.0.2:2480,node-3=https://10.0.0.3:2480
    - --listen-metrics-urls=http://127.0.0.1:2481
    - --data-dir=/var/lib/holdfast
    - --watch-progress-notify-interval=5s
    - --client-cert-auth
    - --trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt
    - --cert-file=/etc/kubernetes/pki/etcd/server.crt
    - --key-file=/etc/kubernetes/pki/etcd/server.key
    - --peer-client-cert-auth
    - --peer-trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt
    - --peer-cert-file=/etc/kubernetes/pki/etcd/peer.crt
    - --peer-key-file=/etc/kubernetes/pki/etcd/peer.key
    - --follow=https://10.0.0.1:2379,https://10.0.0.2:2379,https://10.0.0.3:2379
    - --follow-cacert=/etc/kubernetes/pki/etcd/ca.crt
    - --follow-cert=/etc/kubernetes/pki/etcd/healthcheck-client.crt
    - --follow-key=/etc/kubernetes/pki/etcd/healthcheck-client.key
    image: registry.example/holdfast:0.10.0
    securityContext: {runAsUser: 0}   # kubeadm's keys belong to root
    resources:
      requests: {cpu: 100m, memory: 100Mi}   # as kubeadm gives etcd
    readinessProbe:
      httpGet: {host: 127.0.0.1, port: 2481, path: /readyz}
      timeoutSeconds: 8   # a check may take 7 s, as any request
    volumeMounts:
    - {name: data, mountPath: /var/lib/holdfast}
    - {name: certs, mountPath: /etc/kubernetes/pki/etcd, readOnly: true}
  volumes:
  - {name: data, hostPath: {path: /var/lib/holdfast, type: DirectoryOrCreate}}
  - {name: certs, hostPath: {path: /etc/kubernetes/pki/etcd, type: Directory}}
