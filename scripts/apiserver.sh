#!/usr/bin/env bash
# Runs a real kube-apiserver and kubeadm of APISERVER_VERSION on Holdfast: the tests of test/kube that start an
# apiserver, and then the kubeadm recipes of scripts/kubelet.sh, which need root. It builds the control plane, kubeadm
# and kubectl from their Go module, and keeps them in bin/ for the next run. The kubelet is that of
# scripts/kubelet.sh, which Kubernetes allows to be three minor versions older.
set -euo pipefail
cd "$(dirname "$0")/.."

version=${APISERVER_VERSION:-${KUBERNETES_VERSION:-v1.37.3}}
export KUBERNETES=$PWD/bin/kubernetes-$version

# In its own repository, k8s.io/kubernetes replaces its staging modules by directories. Here their
# releases replace them: v0.37.3 belongs to v1.37.3.
build() (
	work=$(mktemp -d)
	trap 'rm -rf "$work"' EXIT
	cd "$work"
	go mod init apiserver 2>/dev/null
	requirements=$(go list -m -f '{{.GoMod}}' "k8s.io/kubernetes@$version")
	awk '$3 ~ /^\.\/staging\// && $1 !~ /\/sample-/ { print $1 }' "$requirements" | while read -r module; do
		go mod edit -replace "$module=$module@v0${version#v1}"
	done
	go mod edit -require "k8s.io/kubernetes@$version"
	IFS=. read -r _ minor _ <<<"$version"
	flags='-s -w'
	for package in k8s.io/component-base/version k8s.io/client-go/pkg/version; do
		flags+=" -X $package.gitVersion=$version -X $package.gitMajor=1 -X $package.gitMinor=$minor"
	done
	GOGC=400 CGO_ENABLED=0 go build -mod=mod -trimpath -ldflags="$flags" -o programs/ \
		k8s.io/kubernetes/cmd/{kube-{apiserver,controller-manager,scheduler},kubeadm,kubectl}
	mkdir -p "$KUBERNETES"
	mv programs/* "$KUBERNETES"
)

if [ ! -e "$KUBERNETES/kube-scheduler" ]; then
	echo "The build of Kubernetes $version takes more than 15 minutes on two cores."
	build
fi
"$KUBERNETES/kube-apiserver" --version
go test -C test/kube -count=1 -v -run 'TestDecodeStoredObjects|TestCachesFillFromStreams'
scripts/kubelet.sh stacked follow-3
