#!/usr/bin/env bash
# Runs etcd's robustness checker against three members under faults, in ETCD_ROBUSTNESS_SCENARIOS scenarios (default
# 200). ETCD_ROBUSTNESS_TESTS is a regular expression for go test -run, such as Scenarios/kill-leader. It needs root,
# because it drops packets in network namespaces of its own.
set -euo pipefail
cd "$(dirname "$0")/.."

[ "$(id -u)" = 0 ] || { echo "This needs root: it drops packets in a network of its own." >&2; exit 1; }
scripts/packages.sh iproute2 nftables
if [ -z "${HOLDFAST_BINARY:-}" ]; then
	export HOLDFAST_BINARY=$PWD/bin/test/holdfast
	go build -buildvcs=false -ldflags='-s -w' -o "$HOLDFAST_BINARY" ./cmd/holdfast
fi
export ROBUSTNESS_SCENARIOS=${ETCD_ROBUSTNESS_SCENARIOS:-${ROBUSTNESS_SCENARIOS:-200}}
cd test/robustness
go test -count=1 -v -timeout 0 -run "${ETCD_ROBUSTNESS_TESTS:-${ROBUSTNESS_TESTS:-.}}"
