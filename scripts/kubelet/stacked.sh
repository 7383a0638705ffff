#!/usr/bin/env bash
# Runs "In the place of kubeadm's own etcd" of docs/operations/kubernetes.md. A single etcd is converted. kubeadm
# upgrades it and joins two nodes. All three restore a snapshot, and kubeadm removes one.
# shellcheck disable=SC2154
. scripts/kubelet/cluster.sh
image=registry.example/holdfast/etcd:$tag
ctl() { holdfast --endpoints=https://10.0.0.1:2379 --cacert=$pki/etcd/ca.crt --cert=$pki/etcd/healthcheck-client.crt --key=$pki/etcd/healthcheck-client.key "$@"; }
voters() { [ "$(ctl member list | grep -c 'started.*false$')" = "$1" ]; }
is_holdfast() { says ^holdfast_version probe "$1" 2381/metrics; }
ready_with() { says "^$1 true" kubectl -n kube-system get pod etcd-node-1 -o 'jsonpath={.spec.containers[0].image} {.status.containerStatuses[0].ready}'; }

initialize "$stock"
keep_writing 1
etcd=$(runs 1 "^etcd ")
reconfigure "$ours"
edit 1 etcd "s#image: .*#image: $image#"
reach "etcd has stopped" fails on 1 kill -0 "$etcd"
reach "the new container runs" runs 1 '^etcd '
reach "the member is Holdfast" is_holdfast 1
audit "the change of the image"

reach "its pod is ready" ready_with "$image"
on 1 ctr -n k8s.io images tag "$image" "$image.1" >/dev/null
reconfigure "${ours/$tag/$tag.1}"
upgrade
reach "kubeadm has started the next image" ready_with "$image.1"
audit "kubeadm upgrade"

reconfigure "$ours"
rm -rf node-1/logs/kube-system_etcd*
edit 1 etcd "s#image: .*#image: registry.example/k8s/etcd:3.6.0#"
reach "etcd's own image fails in the directory" sh -c "grep -E '\"level\":\"(fatal|panic)\"' node-1/logs/kube-system_etcd*/etcd/*.log"
edit 1 etcd "s#image: .*#image: $image#"
audit "a start of etcd by mistake"
reach "its pod is ready" ready_with "$image"

for i in 2 3; do
	join $i
	must "member $i is Holdfast" is_holdfast $i
done
must "kubeadm has promoted both" voters 3
audit "kubeadm join"

stop_all() {
	for i in 1 2 3; do mv node-$i/kubernetes/{manifests/,}"$1.yaml"; done
	for i in 1 2 3; do reach "$1 $i has stopped" fails runs $i "^$1 "; done
}
start_all() { for i in 1 2 3; do mv node-$i/kubernetes/{,manifests/}"$1.yaml"; done; }
stop_all kube-apiserver
must "the snapshot is saved" ctl snapshot save etcd.db
stop_all etcd
ln -sf holdfast "$work/bin/etcdutl"
blocks kubernetes.md "In the place of kubeadm's own etcd"
for i in 1 2 3; do
	must "node $i has restored it" on $i sh -ec "$(sed "/--name=/{s/node-1/node-$i/; s/10.0.0.1/10.0.0.$i/}" block-1)"
done
start_all etcd
start_all kube-apiserver
audit "the restore"

reach "member 3 is ready" probe 3 2381/readyz
must "kubeadm reset" on 3 kubeadm reset phase remove-etcd-member
reach "kubeadm has removed member 3" voters 2
audit "kubeadm reset"
