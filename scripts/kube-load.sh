#!/usr/bin/env bash
# Runs the load of two apiservers for KUBE_LOAD_SECONDS (60). KUBE_LOAD_PEER=etcd runs it on etcd, for comparison.
set -euo pipefail
cd "$(dirname "$0")/.."

export KUBE_SECONDS=${KUBE_LOAD_SECONDS:-${KUBE_SECONDS:-60}}
export KUBE_PEER=${KUBE_LOAD_PEER:-${KUBE_PEER:-}}
scripts/kubernetes.sh
go test -C test/kube -count=1 -v -timeout 4h ./...
