#!/usr/bin/env bash
# Builds the images, and follows the manual under real kubelets with containerd. It needs root and micromamba.
# The arguments are scenarios of scripts/kubelet; the default is all. KUBERNETES names a directory with programs that
# replace those of conda-forge, and ETCD_BINARY an etcd that is built already.
set -euo pipefail
cd "$(dirname "$0")/.."
[ $# -gt 0 ] || set -- stacked follow-1 follow-3 chart

KUBERNETES='' scripts/kubernetes.sh kubernetes-node=1.34.3 coredns
PATH=${KUBERNETES:+$KUBERNETES:}$PWD/bin/kubernetes/bin:$PATH
command -v kubelet >/dev/null || { echo "There is no kubelet. Install micromamba, which fetches it." >&2; exit 1; }
scripts/packages.sh containerd runc containernetworking-plugins buildah iptables conntrack gcc libc6-dev
. scripts/sandbox/outside.sh

if [ -n "${ETCD_BINARY:-}" ]; then
	cp "$ETCD_BINARY" "$work/bin/etcd"
elif [ "$*" != chart ]; then
	go build -C test/parity/etcds/v3.6 -o "$work/bin/etcd" go.etcd.io/etcd/server/v3
fi
if [[ $* == *chart* ]]; then
	CHART=full go test -C packaging -count=1 -run TestMajority .
	released 0.2.0 "${HOLDFAST_RELEASED:-}"
	released last
	package_released last
	go build -C test/s3 -o "$work/bin/versitygw" github.com/versity/versitygw/cmd/versitygw
	go test -C packaging -c -o "$work/bin/kubelettest" ./kubelettest
fi
scenario scripts/kubelet/images.sh
conclude
for name; do
	case $name in
	chart) scenario scripts/kubelet/chart.sh -test.run="${CHART_TESTS:-.}" -upgrades="${CHART_UPGRADES:-20}" ;;
	follow-*) scenario scripts/kubelet/follow.sh "${name#follow-}" ;;
	*) scenario "scripts/kubelet/$name.sh" ;;
	esac
done
conclude
