# Runs "Move a running kubeadm control plane" of docs/operations/kubernetes.md:
# three etcds and two kube-apiservers move to Holdfast while a client writes.
# shellcheck shell=bash disable=SC2154
ctl() {
	local pki=node-1/etc/kubernetes/pki/etcd
	on 1 holdfast --endpoints=https://127.0.0.1:2479 --cacert=$pki/ca.crt --cert=$pki/healthcheck-client.crt --key=$pki/healthcheck-client.key "$@"
}

for i in 1 2 3; do
	initialize $i "{local: {extraArgs: [{name: initial-cluster, value: '$members'}]}}"
	sed "/--initial-cluster=/!{s/10\.0\.0\.1:24/10.0.0.$i:24/g; s/node-1/node-$i/}" "$repository/examples/kubeadm/holdfast.yaml" \
		>"node-$i/etc/kubernetes/manifests/holdfast.yaml"
	start $i etcd
done
for i in 1 2; do
	reach "etcd $i is ready" probe $i etcd readiness 2381
	start $i kube-apiserver
done
for i in 1 2; do reach "apiserver $i is ready" api $i /readyz; done
reach "the namespace default exists" api 1 /api/v1/namespaces/default

# The client tries the apiservers in turn, as a load balancer does.
(
	n=0
	until [ -e enough ]; do
		n=$((n + 1))
		sleep 0.1
		for i in $((n % 2 + 1)) $((2 - n % 2)); do
			if api $i $maps -H 'Content-Type: application/json' -d "{\"metadata\":{\"name\":\"map-$n-$i\"}}" >/dev/null 2>>client.log; then
				echo "map-$n-$i" >>acknowledged
				continue 2
			fi
		done
		echo "$n" >>refused
	done
) &
client=$!

for i in 1 2 3; do start $i holdfast; done
for i in 1 2 3; do reach "member $i is ready" probe $i holdfast readiness 2481; done
for i in 1 2; do
	stop $i kube-apiserver
	sed -i 's#--etcd-servers=.*#--etcd-servers=https://127.0.0.1:2479#' "node-$i/etc/kubernetes/manifests/kube-apiserver.yaml"
	start $i kube-apiserver
	reach "apiserver $i is ready again, through Holdfast" api $i /readyz
done
ctl follow check
ctl follow cutover --max-hold=5s

reach "the fenced etcd fails its readiness probe" fails probe 1 etcd readiness 2381
reach "the fenced etcd passes its liveness probe" probe 1 etcd liveness 2381
stop 1 etcd
start 1 etcd
reach "a restarted etcd passes its liveness probe" probe 1 etcd liveness 2381
reach "a restarted etcd fails its startup probe" fails probe 1 etcd startup 2381

pki=node-1/etc/kubernetes/pki/etcd
ctl follow return --max-hold=5s --to=https://10.0.0.1:2379,https://10.0.0.2:2379,https://10.0.0.3:2379 \
	--to-cacert=$pki/ca.crt --to-cert=$pki/healthcheck-client.crt --to-key=$pki/healthcheck-client.key
reach "etcd is ready after the return" probe 1 etcd readiness 2381
reach "the cluster can take over again" ctl follow check
ctl follow cutover --max-hold=5s
for i in 1 2 3; do stop $i etcd; done
ctl follow end
written=$(wc -l <acknowledged)
more() { [ "$(wc -l <acknowledged)" -gt $((written + 10)) ]; }
reach "writes go on without etcd" more

touch enough
wait $client
for i in 1 2; do
	api $i /readyz >/dev/null
	missing=$(api $i $maps | grep -o 'map-[0-9]*-[12]' | sort -u | comm -13 - <(sort acknowledged))
	[ -z "$missing" ] || { echo "apiserver $i lacks acknowledged writes: $missing" >&2; exit 1; }
done
[ ! -e refused ] || { echo "$(wc -l <refused) writes were refused by both apiservers:" >&2; sort client.log | uniq -c >&2; exit 1; }
echo "Both apiservers have all $(wc -l <acknowledged) acknowledged writes, and no write was refused by both."

rm node-1/etc/kubernetes/manifests/{etcd,kube-apiserver}.yaml
configure 1 "{external: {endpoints: ['https://10.0.0.1:2479'], caFile: /etc/kubernetes/pki/etcd/ca.crt,
  certFile: /etc/kubernetes/pki/apiserver-etcd-client.crt, keyFile: /etc/kubernetes/pki/apiserver-etcd-client.key}}"
adm 1 init phase etcd local --config /kubeadm.yaml
adm 1 init phase control-plane apiserver --config /kubeadm.yaml
reach "with etcd.external, kubeadm writes no etcd.yaml" test ! -e node-1/etc/kubernetes/manifests/etcd.yaml
stop 1 kube-apiserver
start 1 kube-apiserver
reach "the apiserver that kubeadm has written again has the data" api 1 "$maps/$(tail -n 1 acknowledged)"
