# A control plane that kubeadm makes. Each node is a sandbox, and node-N/kubernetes is its /etc/kubernetes.
# shellcheck shell=bash disable=SC2154,SC2034
. scripts/sandbox/inside.sh
tag=$(<"$work/dist/image/etcd.tag")
version=$(kubeadm version --output=short)
stock='{local: {imageTag: 3.6.0}}'
ours="{local: {imageRepository: registry.example/holdfast, imageTag: $tag}}"
pki=node-1/kubernetes/pki
maps=/api/v1/namespaces/default/configmaps
export KUBECONFIG=$HOME/node-1/kubernetes/admin.conf
trap '[ $? = 0 ] || tail -n 8 node-*/kubelet.log node-*/logs/kube-system_{etcd,holdfast,kube-apiserver}*/*/*.log | cut -c-400' EXIT

on() { sandbox.sh run "node-$1" "${@:2}"; }
api() { curl -fsS -m 10 --cacert $pki/ca.crt --cert admin.pem "https://10.0.0.$1:6443$2" "${@:3}"; }
probe() { on "$1" curl -fsS -m 5 "http://127.0.0.1:$2"; }
runs() { on "$1" pgrep -f -- "$2"; }

# edit applies the sed script $3 to the manifest $2 of node $1. The kubelet would run sed's temporary file as a pod.
edit() {
	sed "$3" "node-$1/kubernetes/manifests/$2.yaml" >edited.yaml
	mv edited.yaml "node-$1/kubernetes/manifests/$2.yaml"
}

boot() {
	sandbox.sh up "node-$1"
	ip link add "to-$1" master hosts up type veth peer name eth0 netns "$(<"node-$1/pid")"
	must "node $1 has its images" on "$1" "$repository/scripts/kubelet/node.sh" "$1" "$work/images"
}

# configure writes kubeadm's configuration, with $1 as the value of "etcd".
configure() {
	cat >kubeadm.yaml <<-END
		apiVersion: kubeadm.k8s.io/v1beta4
		kind: InitConfiguration
		localAPIEndpoint: {advertiseAddress: 10.0.0.1}
		nodeRegistration: {taints: [], imagePullPolicy: Never}
		patches: {directory: "${patches:-}"}
		---
		apiVersion: kubeadm.k8s.io/v1beta4
		kind: ClusterConfiguration
		kubernetesVersion: $version
		controlPlaneEndpoint: 10.0.0.1:6443
		imageRepository: registry.example/k8s
		dns: {imageTag: "1", disabled: ${without_dns:-true}}
		proxy: {disabled: true}
		etcd: $1
		controllerManager: {extraArgs: [{name: flex-volume-plugin-dir, value: /opt/flex}]}
		---
		apiVersion: kubelet.config.k8s.io/v1beta1
		kind: KubeletConfiguration
		cgroupDriver: cgroupfs
		failSwapOn: false
		oomScoreAdj: 0
		syncFrequency: ${sync_frequency:-1m}
		volumePluginDir: /opt/flex
		imageGCHighThresholdPercent: 100
		evictionHard: {nodefs.available: 1Gi}
	END
}

# initialize makes node 1. $1 is as for configure.
initialize() {
	printf '. {\n template ANY ANY {\n  rcode NXDOMAIN\n }\n}\n' >Corefile # the nodes' name server knows no names
	coredns &>coredns.log &
	boot 1
	configure "$1"
	must "kubeadm init" on 1 kubeadm init --config=kubeadm.yaml --skip-phases=preflight --skip-token-print
	sed -n 's/.*client-.*-data: //p' node-1/kubernetes/super-admin.conf | base64 -d >admin.pem
}

reconfigure() {
	configure "$1"
	must "the ConfigMap kubeadm-config is changed" on 1 kubeadm init phase upload-config kubeadm --config=kubeadm.yaml
}

join() {
	boot "$1"
	(cd node-1 && cp --parents kubernetes/pki/{ca,front-proxy-ca,etcd/ca,sa}.* "../node-$1")
	reach "node 1 has a token" on 1 kubeadm token create --print-join-command
	# shellcheck disable=SC2046 # the words of a command
	must "kubeadm join of node $1" on "$1" $(grep '^kubeadm join' said) --control-plane --skip-phases=preflight
	reach "apiserver $1 is ready" api "$1" /readyz
	reach "its store's pod is ready" kubectl -n kube-system wait --for=condition=Ready "pod/etcd-node-$1"
}

upgrade() { must "kubeadm upgrade" on 1 kubeadm upgrade apply "$version" --force --ignore-preflight-errors=all; }

# keep_writing creates ConfigMaps at the first of the given nodes that works, as behind a load balancer. The file
# "ledger" gets the name and time of each acknowledged one.
keep_writing() {
	local count=0
	touch ledger
	while sleep 0.2; do
		for node; do
			name=map-$((++count))
			if api "$node" $maps -m 3 -H 'Content-Type: application/json' -d "{\"metadata\": {\"name\": \"$name\"}}" &>/dev/null; then
				echo "$name $EPOCHREALTIME" >>ledger
				break
			fi
		done
	done &
	audited=1
	audit "the first writes"
}

# audit waits for more writes, and checks that none is lost. It prints the longest pause since its last call.
audit() {
	reach "writes succeed" awk -v had="$(wc -l <ledger)" 'END { exit NR < had + 10 }' ledger
	cp ledger acknowledged
	reach "the apiserver lists them" api 1 $maps -o listed
	must "none is lost" fails grep -vwFf <(grep -o 'map-[0-9]*' listed) acknowledged
	note "PAUSE in $1: $(awk -v from="$audited" 'NR > from && $2 - last > most { most = $2 - last } { last = $2 } END { printf "%.1f s", most }' acknowledged)"
	audited=$(wc -l <acknowledged)
}
