#!/usr/bin/env bash
# Runs a real kube-apiserver at the quota and on a full disk. It needs root.
set -euo pipefail
cd "$(dirname "$0")/.."

scripts/kubernetes.sh
KUBE_NOSPACE=1 go test -C test/kube -count=1 -v -timeout 20m -run TestNoSpace .
