#!/usr/bin/env bash
# Makes one node with CoreDNS, kube-proxy and local volumes, whose store is Holdfast. Then it runs
# packaging/kubelettest there, with the given flags.
# shellcheck disable=SC2154
. scripts/kubelet/cluster.sh

# Smaller requests leave room for the members of several tests on two cores.
mkdir patches
for name in kube-apiserver kube-controller-manager kube-scheduler; do
	echo "spec: {containers: [{name: $name, resources: {requests: {cpu: 60m}}}]}" >patches/$name.yaml
done
patches=$PWD/patches without_dns=false sync_frequency=10s initialize "$ours"
trap - EXIT
install -D -m 600 "$KUBECONFIG" node-1/.kube/config
on 1 kube-proxy --kubeconfig="$KUBECONFIG" --cluster-cidr=10.241.0.0/16 --conntrack-max-per-core=0 --oom-score-adj=0 &>kube-proxy.log &
on 1 ctr -n k8s.io images tag registry.example/holdfast:{1,2} docker.io/library/holdfast:latest >/dev/null

# Names in the namespaces cached-N are cached for 30 s, as many clusters do with all names.
cat >Corefile.cluster <<END
.:53 {
	health
	ready
	kubernetes cluster.local in-addr.arpa {
		ttl 30
	}
	cache 30 $(echo cached-{0..9}.svc.cluster.local)
	forward . /etc/resolv.conf
}
END
kubectl -n kube-system create configmap coredns --from-file=Corefile=Corefile.cluster --dry-run=client -o yaml | kubectl replace -f -
kubectl -n kube-system set resources deployment coredns --requests=cpu=50m # and restart it

{
	echo '{"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "kubernetes.io/no-provisioner",
	"volumeBindingMode": "WaitForFirstConsumer", "allowVolumeExpansion": true,
	"metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}}'
	for i in {1..250}; do # each is used once
		mkdir -p "node-1/volumes/v$i"
		echo '{"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "v'"$i"'"}, "spec": {
		"storageClassName": "local", "capacity": {"storage": "16Gi"}, "accessModes": ["ReadWriteOnce", "ReadWriteMany"],
		"local": {"path": "'"$PWD/node-1/volumes/v$i"'"}, "nodeAffinity": {"required": {"nodeSelectorTerms":
		[{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}]}}}}'
	done
} | kubectl create --validate=false -f - >/dev/null
must "CoreDNS is ready" kubectl -n kube-system rollout status deployment/coredns --timeout=5m
# The test binary succeeds if a test is skipped, or if the pattern matches none.
set -o pipefail
on 1 kubelettest -repository="$repository" -last-chart="$work/released/last/packaging/helm" \
	-test.v -test.parallel=3 -test.timeout=2h "$@" 2>&1 |
	awk '{ print; fflush() } /no tests to run|--- SKIP/ { missed = 1 } END { exit missed }'
