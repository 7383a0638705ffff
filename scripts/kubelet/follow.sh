#!/usr/bin/env bash
# Runs "Move a running kubeadm control plane" of docs/operations/kubernetes.md on $1 nodes, with a failback
# and a second cut-over. Then kubeadm upgrades the first node.
# shellcheck disable=SC2154
. scripts/kubelet/cluster.sh
mapfile -t nodes < <(seq "$1")
list() { printf '%s\n' "${nodes[@]}" | sed "s#.*#$1#" | paste -sd,; }
tls() { echo "--$1cacert=$pki/etcd/ca.crt --$1cert=$pki/etcd/healthcheck-client.crt --$1key=$pki/etcd/healthcheck-client.key"; }
# shellcheck disable=SC2046 # three flags
ctl() { holdfast --endpoints=https://10.0.0.1:2479 $(tls "") "$@"; }
etcds=$(list 'https://10.0.0.&:2379')

initialize "$stock"
for i in "${nodes[@]:1}"; do join "$i"; done
keep_writing "${nodes[@]}"

for i in "${nodes[@]}"; do
	sed "s/10\.0\.0\.1:24/10.0.0.$i:24/; s/node-1/node-$i/; s#--follow=.*#--follow=$etcds#; s#/holdfast:.*#/holdfast:1#
		s#--initial-cluster=.*#--initial-cluster=$(list 'node-&=https://10.0.0.&:2480')#" \
		"$repository/examples/kubeadm/holdfast.yaml" >"node-$i/kubernetes/manifests/holdfast.yaml"
done
for i in "${nodes[@]}"; do reach "member $i is ready" kubectl -n kube-system wait --for=condition=Ready "pod/holdfast-node-$i"; done
audit "step 1"

for i in "${nodes[@]}"; do
	edit "$i" kube-apiserver 's#--etcd-servers=.*#--etcd-servers=https://127.0.0.1:2479#'
	reach "apiserver $i has restarted" runs "$i" '^kube-apiserver .*:2479'
	reach "it is ready" api "$i" /readyz
done
audit "step 2"

blocks kubernetes.md "Move a running kubeadm control plane"
must "the cut-over" on 1 sh -e block-1
reach "the fenced etcd fails its readiness probe" fails probe 1 2381/readyz
must "it passes its liveness probe" probe 1 2381/livez
# shellcheck disable=SC2046 # three flags
must "the failback" ctl follow return --max-hold=5s --to="$etcds" $(tls to-)
reach "etcd is ready again" probe 1 2381/readyz
reach "the cluster can take over again" ctl follow check
must "the second cut-over" on 1 sh -e block-1
audit "step 3"

reconfigure "{external: {endpoints: [$(list '"https://10.0.0.&:2479"')], caFile: /etc/kubernetes/pki/etcd/ca.crt,
  certFile: /etc/kubernetes/pki/apiserver-etcd-client.crt, keyFile: /etc/kubernetes/pki/apiserver-etcd-client.key}}"
for i in "${nodes[@]}"; do on "$i" sh -c 'mv /etc/kubernetes/manifests/etcd.yaml ~ && mv /var/lib/etcd /var/lib/etcd.old'; done
for i in "${nodes[@]}"; do reach "etcd $i has stopped" fails runs "$i" '^etcd '; done
must "follow end" ctl follow end
audit "steps 4 and 5"

for i in "${nodes[@]}"; do
	edit "$i" holdfast /--follow/d
	reach "member $i has stopped" fails runs "$i" 'holdfast serve .*--follow'
	reach "the new container runs" runs "$i" 'holdfast serve'
	reach "it is ready" probe "$i" 2481/readyz
	reach "apiserver $i is ready" api "$i" /readyz
done
audit "the removal of --follow"

reach "the control plane is ready" kubectl -n kube-system wait --for=condition=Ready pod --all
upgrade
must "kubeadm has not brought etcd back" test ! -e node-1/kubernetes/manifests/etcd.yaml
audit "kubeadm upgrade"
