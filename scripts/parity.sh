#!/usr/bin/env bash
# Runs PARITY_OPS (100000) random operations on etcd and on Holdfast, and compares the responses.
# test/parity/parity_test.go lists the other settings.
set -euo pipefail
cd "$(dirname "$0")/.."

export PARITY_OPS=${PARITY_OPS:-100000}
go test -C test/parity -count=1 -v -timeout 4h -run TestParity ./...
