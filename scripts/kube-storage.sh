#!/usr/bin/env bash
# Runs Kubernetes' own storage tests against Holdfast. No file of the tests is changed: test/kubestorage replaces the
# module of etcd's server, and starts the holdfast binary instead. Go fetches a newer toolchain if the version needs
# one, unless GOTOOLCHAIN forbids that.
#
#   kube-storage.sh VERSION [PATTERN]   a version of k8s.io/apiserver, and a pattern for go test -run
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/environment.sh
root=$PWD version=${1:?name a version of k8s.io/apiserver} pattern=${2:-.}
storage=k8s.io/apiserver/pkg/storage

scripts/build.sh
export HOLDFAST_BINARY=${HOLDFAST_BINARY:-$root/bin/holdfast}
work=$(mktemp -d)
trap '[ -e "$work/failed" ] || rm -rf "$work"' EXIT
cd "$work"
go mod init kubestorage 2>/dev/null
go mod edit -replace "go.etcd.io/etcd/server/v3=$root/test/kubestorage"
go get "k8s.io/apiserver@$version"
packages=("$storage"/{etcd3,cacher,cacher/delegator,storagebackend/factory})
GOGC=400 go list -mod=mod -export -deps -test "${packages[@]}" >/dev/null # no compiler runs beside the tests
go test -mod=mod -count=1 -v -timeout 1h -run "$pattern" "${packages[@]}" >log 2>&1 || touch failed
grep -aE '^(ok|FAIL)\s|^ *--- FAIL' log || tail log
count() { grep -ac "^ *--- $1" log || true; }
echo "k8s.io/apiserver $version: $(count PASS) tests and subtests passed, $(count FAIL) failed, $(count SKIP) skipped"
[ "$(count PASS)" != 0 ] || touch failed
if [ -e failed ]; then
	echo "The output of the tests is in $work/log."
	exit 1
fi
