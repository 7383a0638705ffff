#!/usr/bin/env bash
# Prints the folder with the control plane, kubeadm and kubectl of a version of Kubernetes, such as v1.37.3. It builds
# them from their Go module, unless the cache has them.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/environment.sh

version=${1:?name a version of Kubernetes}
folder=$cache/kubernetes-$version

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
	GOGC=400 go build -mod=mod -ldflags="$flags" -o programs/ \
		k8s.io/kubernetes/cmd/{kube-{apiserver,controller-manager,scheduler},kubeadm,kubectl}
	mkdir -p "$folder"
	mv programs/* "$folder"
)

if [ ! -e "$folder/kube-scheduler" ]; then
	echo "The build of Kubernetes $version takes more than 15 minutes on two cores." >&2
	build >&2
fi
echo "$folder"
