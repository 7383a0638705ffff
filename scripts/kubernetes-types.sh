#!/usr/bin/env bash
# Generates the table from which the fields of Kubernetes objects get their names. With a version,
# such as v0.37.2 for Kubernetes 1.37.2, it first moves to that version of the published API.
set -euo pipefail
cd "$(dirname "$0")/../test/kube"
if [ $# -gt 0 ]; then
	go get "k8s.io/client-go@$1"
	go mod tidy
fi
go test -count=1 -run '^TestTypeTable$' . -rewrite
