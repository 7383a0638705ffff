#!/usr/bin/env bash
# Builds the images, and follows the manual under real kubelets with containerd. It needs "root kubelet" of needs.sh.
#
#   kubelet.sh stacked | follow-1 | follow-3   a recipe for kubeadm; the number is that of the nodes
#   kubelet.sh chart [FLAG...]                 the Helm chart, with flags for packaging/kubelettest
#
# KUBERNETES names a directory with programs that replace those of conda-forge.
set -euo pipefail
cd "$(dirname "$0")/.."
name=${1:?name a scenario}

PATH=${KUBERNETES:+$KUBERNETES:}$PWD/bin/kubernetes/bin:$PWD/bin/kubelet/bin:$PATH
command -v kubelet >/dev/null || { echo 'There is no kubelet. Run "scripts/needs.sh kubelet".' >&2; exit 1; }
. scripts/sandbox/outside.sh

if [ "$name" = chart ]; then
	released last
	package_released last
	cp "$(scripts/program.sh test/s3 github.com/versity/versitygw/cmd/versitygw)" "$work/bin/versitygw"
	go test -C packaging -c -o "$work/bin/kubelettest" ./kubelettest
else
	cp "$(scripts/program.sh test/parity/etcds/v3.6 go.etcd.io/etcd/server/v3)" "$work/bin/etcd"
fi
scenario scripts/kubelet/images.sh
conclude
case $name in
follow-*) scenario scripts/kubelet/follow.sh "${name#follow-}" ;;
*) scenario "scripts/kubelet/$name.sh" "${@:2}" ;;
esac
conclude
