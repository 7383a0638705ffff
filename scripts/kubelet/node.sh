#!/usr/bin/env bash
# Prepares a sandbox as the node 10.0.0.$1 for kubeadm: containerd with the images in the directory $2, and a kubelet.
set -euo pipefail
[ -e /run/sandbox ] || { echo "Run this in a sandbox." >&2; exit 1; }
cd
start() { setsid "${@:2}" </dev/null >>"$1.log" 2>&1 & }

# The kubelet would set these for the whole machine, unless they have its values. So it sees plain files.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
	kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
	file=$(mktemp -p /run)
	echo "${setting#*=}" >"$file"
	mount --bind "$file" "/proc/sys/${setting%=*}"
done
mkdir lib logs kubernetes cni
mount --bind lib /var/lib
mount -m --bind logs /var/log/pods
mount -m --bind kubernetes /etc/kubernetes

ip link set eth0 up
ip address add "10.0.0.$1/24" dev eth0
ip route add default via 10.0.0.254 # which has no route out
sysctl -q net.ipv4.ip_forward=1 net.bridge.bridge-nf-call-iptables=1
echo "nameserver 10.0.0.254" >/etc/resolv.conf
cat >cni/pods.conflist <<END
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "isDefaultGateway": true,
 "hairpinMode": true, "ipam": {"type": "host-local", "subnet": "10.24$1.0.0/16"}}]}
END
cat >containerd.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "registry.example/k8s/pause:1"
restrict_oom_score_adj = true # a lower score would need CAP_SYS_RESOURCE
disable_apparmor = true # its profiles are for the whole machine
cni = {bin_dir = "/usr/lib/cni", conf_dir = "$PWD/cni"}
END
start containerd containerd --config containerd.toml
for file in "$2"/*.tar; do ctr --connect-timeout 60s -n k8s.io images import "$file"; done

# Like its systemd unit, this starts the kubelet again until kubeadm has written its files.
start kubelet sh -c "while sleep 1; do [ ! -e /var/lib/kubelet/config.yaml ] || kubelet --config=/var/lib/kubelet/config.yaml \
	--kubeconfig=/etc/kubernetes/kubelet.conf --bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf --node-ip=10.0.0.$1; done"
