#!/usr/bin/env bash
# Runs all tests of the Helm chart, or those that CHART_TESTS matches. It needs root. Upgrades start
# from the binary of release 0.2.0, which it builds unless HOLDFAST_RELEASED names it.
set -euo pipefail
cd "$(dirname "$0")/.."

scripts/kubernetes.sh
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
go build -C test/s3 -o "$tmp/bin/versitygw" github.com/versity/versitygw/cmd/versitygw
if [ -z "${HOLDFAST_RELEASED:-}" ]; then
	git archive 430b341 | tar -x -C "$tmp"
	go build -C "$tmp" -trimpath -buildvcs=false -o holdfast.bin ./cmd/holdfast
	export HOLDFAST_RELEASED=$tmp/holdfast.bin
fi
export CHART=full PATH=$tmp/bin:$PATH
go test -C packaging -count=1 -run TestMajority .
go test -C packaging -count=1 -v -timeout 1h -run "${CHART_TESTS:-.}" ./charttest
