# Three hosts in network namespaces, and the part of their kubelets: it starts the commands of the
# manifests, and asks the paths of their probes. scripts/kubeadm.sh sets $repository and $standin.
# shellcheck shell=bash disable=SC2154
tag=$("$repository/scripts/release.sh" tag)
image=registry.example/holdfast/etcd:$tag
maps=/api/v1/namespaces/default/configmaps

mount -t tmpfs none /run
ip link add hosts type bridge
ip address add 10.0.0.254/24 dev hosts
ip link set hosts up
declare -A pods

# reach repeats a command until it succeeds, for up to two minutes. $1 describes the expected state.
reach() {
	local what=$1 end=$((SECONDS + 120))
	shift
	until "$@" >said 2>&1; do
		if [ $SECONDS -gt $end ]; then
			echo "NOT reached: $what" >&2
			tail -n 5 said ./*.log >&2
			exit 1
		fi
		sleep 0.5
	done
	echo "$what"
}
on() { ip netns exec "node-$1" "${@:2}"; }

# start runs the command of the manifest $2.yaml on host $1, with that host's files. For the image
# that stands in for etcd's, it takes the program and the variables of that image.
start() {
	local manifest=node-$1/etc/kubernetes/manifests/$2.yaml words variables=()
	mapfile -t words < <(sed -n '/command:/,/^    [a-z]*:/s/^ *- //p' "$manifest" |
		sed -E "/^command:/d; s#^/usr/bin/##; s#=/(etc|var)/#=$PWD/node-$1/\1/#")
	if grep -qF "image: $image" "$manifest"; then
		mapfile -t variables < <(sed -n 's/^ENV \(HOLDFAST_\)/\1/p' "$repository/packaging/Dockerfile")
		words[0]=$standin/${words[0]}
	fi
	ip netns exec "node-$1" env "${variables[@]}" "${words[@]}" >>"$2-$1.log" 2>&1 &
	pods[$2-$1]=$!
}
stop() {
	kill "${pods[$2-$1]}"
	wait "${pods[$2-$1]}" || true
}

# probe asks the probe $3 of the manifest $2.yaml on host $1, at the port $4.
probe() {
	local path
	path=$(sed -n "/$3Probe:/,/path:/s/.*path: \([^,}]*\).*/\1/p" "node-$1/etc/kubernetes/manifests/$2.yaml" | head -1)
	on "$1" curl -fsS --noproxy '*' -m 5 "http://127.0.0.1:$4$path"
}
fails() { ! "$@"; }
api() {
	local pki=node-1/etc/kubernetes/pki
	curl -fsS --noproxy '*' -m 20 --cacert $pki/ca.crt --cert admin.crt --key admin.key "https://10.0.0.$1:6443$2" "${@:3}"
}

# adm runs kubeadm on host $1.
adm() {
	on "$1" timeout 120 kubeadm --rootfs "$PWD/node-$1" "${@:2}" >>kubeadm.log 2>&1 || { tail -n 8 ./*.log >&2; return 1; }
}

# configure writes kubeadm's configuration for host $1. $2 is the value of "etcd".
configure() {
	cat >"node-$1/kubeadm.yaml" <<-Y
		apiVersion: kubeadm.k8s.io/v1beta4
		kind: InitConfiguration
		localAPIEndpoint: {advertiseAddress: 10.0.0.$1}
		nodeRegistration: {name: node-$1, criSocket: "unix:///none"}
		---
		apiVersion: kubeadm.k8s.io/v1beta4
		kind: ClusterConfiguration
		kubernetesVersion: $(kubeadm version --output=short)
		controlPlaneEndpoint: 10.0.0.1:6443
		etcd: $2
	Y
}

share_authorities() { (cd node-1 && cp --parents etc/kubernetes/pki/{ca,front-proxy-ca,etcd/ca,sa}.* "../node-$1"); }

# initialize writes the certificates and manifests of host $1. $2 is as for configure.
initialize() {
	configure "$@"
	[ "$1" = 1 ] || share_authorities "$1"
	for phase in "certs all" "etcd local" "control-plane all" "kubeconfig all"; do
		# shellcheck disable=SC2086 # a phase has two words
		adm "$1" init phase $phase --config /kubeadm.yaml
	done
	sed -n 's/.*client-certificate-data: //p' node-1/etc/kubernetes/super-admin.conf | base64 -d >admin.crt
	sed -n 's/.*client-key-data: //p' node-1/etc/kubernetes/super-admin.conf | base64 -d >admin.key
}

for i in 1 2 3; do
	ip netns add "node-$i"
	ip link add "to-$i" type veth peer name eth0 netns "node-$i"
	ip link set "to-$i" master hosts up
	on $i ip address add "10.0.0.$i/24" dev eth0
	on $i ip link set eth0 up
	on $i ip link set lo up
	mkdir -p "node-$i/var/lib"
done
members=node-1=https://10.0.0.1:2380,node-2=https://10.0.0.2:2380,node-3=https://10.0.0.3:2380
