#!/usr/bin/env bash
# Runs Kubernetes' own storage tests against Holdfast, for each version of k8s.io/apiserver in KUBE_STORAGE_VERSIONS.
# No file of the tests is changed: test/kubestorage replaces the module of etcd's server, and starts the holdfast
# binary instead. KUBE_STORAGE_TESTS is a regular expression, to run only some tests. Go fetches a newer toolchain if
# a version needs one, unless GOTOOLCHAIN forbids that.
set -euo pipefail
cd "$(dirname "$0")/.."
root=$PWD
storage=k8s.io/apiserver/pkg/storage

work=$(mktemp -d)
trap '[ -e "$work/failed" ] || rm -rf "$work"' EXIT
if [ -z "${HOLDFAST_BINARY:-}" ]; then
	export HOLDFAST_BINARY=$work/holdfast
	go build -o "$HOLDFAST_BINARY" ./cmd/holdfast
fi

for version in ${KUBE_STORAGE_VERSIONS:-${APISERVERS:-v0.37.4 v0.38.0}}; do
	mkdir "$work/$version"
	cd "$work/$version"
	go mod init kubestorage 2>/dev/null
	go mod edit -replace "go.etcd.io/etcd/server/v3=$root/test/kubestorage"
	go get "k8s.io/apiserver@$version"
	go test -mod=mod -count=1 -v -timeout 1h -run "${KUBE_STORAGE_TESTS:-${KUBESTORAGE_TESTS:-.}}" \
		$storage/etcd3 $storage/cacher $storage/cacher/delegator $storage/storagebackend/factory >log 2>&1 || touch "$work/failed"
	grep -aE '^(ok|FAIL)\s|^ *--- FAIL' log || tail log
	passed=$(grep -ac '^ *--- PASS' log || true)
	echo "k8s.io/apiserver $version: $passed tests and subtests passed, $(grep -ac '^ *--- FAIL' log) failed, $(grep -ac '^ *--- SKIP' log) skipped"
	[ "$passed" != 0 ] || touch "$work/failed"
done
if [ -e "$work/failed" ]; then
	echo "The output of the tests is in $work/*/log."
	exit 1
fi
