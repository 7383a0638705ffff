# Runs "In the place of kubeadm's own etcd" of docs/operations/kubernetes.md. A single etcd is converted,
# kubeadm upgrades that node and joins two more, and then all three restore a snapshot.
# shellcheck shell=bash disable=SC2154
system=/api/v1/namespaces/kube-system
pki=node-1/etc/kubernetes/pki/etcd
post() { api 1 "$1" -H 'Content-Type: application/json' -d "$2"; }
ctl() { on 1 "$standin/etcdctl" --endpoints=https://127.0.0.1:2379 --cacert=$pki/ca.crt --cert=$pki/healthcheck-client.crt --key=$pki/healthcheck-client.key "$@"; }
is_holdfast() { on "$1" curl -fsS --noproxy '*' -m 5 http://127.0.0.1:2381/metrics | grep '^holdfast_version'; }

# write makes a ConfigMap, and checks that all earlier ones exist.
written=()
write() {
	reach "the apiserver is ready" api 1 /readyz
	reach "the namespace default exists" api 1 /api/v1/namespaces/default
	post $maps "{\"metadata\":{\"name\":\"$1\"}}" >/dev/null
	written+=("$1")
	for name in "${written[@]}"; do api 1 "$maps/$name" >/dev/null; done
	echo "the apiserver has: ${written[*]}"
}

# mirror registers the static pod $2 of host $1, with the annotations in which kubeadm finds the addresses.
mirror() {
	post $system/pods '{"metadata": {"name": "'"$2-node-$1"'", "labels": {"component": "'"$2"'", "tier": "control-plane"}, "annotations": {
		"kubeadm.kubernetes.io/etcd.advertise-client-urls": "https://10.0.0.'"$1"':2379",
		"kubeadm.kubernetes.io/kube-apiserver.advertise-address.endpoint": "10.0.0.'"$1"':6443"}},
		"spec": {"nodeName": "node-'"$1"'", "containers": [{"name": "c", "image": "none"}]}}' >/dev/null
}
register() { post /api/v1/nodes '{"metadata": {"name": "node-'"$1"'", "annotations": {"kubeadm.alpha.kubernetes.io/cri-socket": "unix:///none"}}}' >/dev/null; }

initialize 1 "{local: {}}"
start 1 etcd
reach "etcd is ready" probe 1 etcd readiness 2381
start 1 kube-apiserver
write at-etcd
register 1
post $system/serviceaccounts '{"metadata": {"name": "default"}}' >/dev/null
for pod in etcd kube-apiserver kube-controller-manager kube-scheduler; do mirror 1 $pod; done

configure 1 "{local: {imageRepository: registry.example/holdfast, imageTag: $tag}}"
adm 1 init phase upload-config all --config /kubeadm.yaml
manifest=node-1/etc/kubernetes/manifests/etcd.yaml
cp $manifest stock.yaml
stop 1 etcd
sed -i "s#image: .*#image: $image#" $manifest
start 1 etcd
reach "with the new image, the member is Holdfast" is_holdfast 1
write converted

cp $manifest edited.yaml
# kubeadm copies the data directory with cp. That needs files below --rootfs.
install -D /dev/null node-1/dev/null
{ command -v cp; ldd "$(command -v cp)" | grep -o '/[^ ]*'; } | xargs cp --parents -t node-1
adm 1 upgrade node phase control-plane
reach "kubeadm's upgrade leaves the manifest as it is" cmp edited.yaml $manifest
rm $manifest
adm 1 init phase etcd local --config /kubeadm.yaml
reach "kubeadm writes the same manifest again" cmp edited.yaml $manifest

stop 1 etcd
cp stock.yaml $manifest
start 1 etcd
reach "etcd's own image fails in the directory" fails kill -0 "${pods[etcd-1]}"
cp edited.yaml $manifest
start 1 etcd
write after-rollback

adm 1 init phase bootstrap-token --config /kubeadm.yaml
for i in 2 3; do
	share_authorities $i
	cp node-1/etc/kubernetes/admin.conf "node-$i/discovery.conf"
	cat >"node-$i/join.yaml" <<-Y
		apiVersion: kubeadm.k8s.io/v1beta4
		kind: JoinConfiguration
		discovery: {file: {kubeConfigPath: /discovery.conf}}
		controlPlane: {localAPIEndpoint: {advertiseAddress: 10.0.0.$i}}
		nodeRegistration: {name: node-$i, criSocket: "unix:///none"}
	Y
	for phase in certs kubeconfig; do adm $i join phase control-plane-prepare $phase --config /join.yaml; done
	adm $i join phase etcd-join --config /join.yaml &
	joining=$!
	reach "kubeadm has added member $i as a learner" test -s "node-$i/etc/kubernetes/manifests/etcd.yaml"
	start $i etcd
	wait $joining
	mirror $i etcd
	reach "member $i is Holdfast" is_holdfast $i
	write "joined-$i"
done
three_voters() { [ "$(ctl member list | grep -c 'started.*false$')" = 3 ]; }
reach "kubeadm has promoted both" three_voters

stop 1 kube-apiserver
ctl snapshot save etcd.db
for i in 1 2 3; do stop $i etcd; done
for i in 1 2 3; do
	mv "node-$i/var/lib/etcd" "node-$i/var/lib/etcd.before-holdfast"
	"$standin/etcdutl" snapshot restore etcd.db --data-dir="node-$i/var/lib/etcd" --name="node-$i" \
		--initial-advertise-peer-urls="https://10.0.0.$i:2380" --initial-cluster="$members" >>restore.log 2>&1
	start $i etcd
done
for i in 1 2 3; do reach "the restored member $i is ready" probe $i etcd readiness 2381; done
start 1 kube-apiserver
write restored

# kubeadm finds the node that it resets by its kubelet.conf, and its address at its apiserver's pod.
# 1.37 looks for that pod only if the node has its manifest.
configure 3 "{local: {}}"
adm 3 init phase kubeconfig kubelet --config /kubeadm.yaml
adm 3 init phase control-plane apiserver --config /kubeadm.yaml
register 3
mirror 3 kube-apiserver
adm 3 reset phase remove-etcd-member
two_members() { [ "$(ctl member list | wc -l)" = 2 ]; }
reach "kubeadm has removed member 3" two_members
write removed
