#!/usr/bin/env bash
# Checks that the first page of any level among BROWSE_LATENCY_KEYS (10000000) keys comes within 100 ms.
set -euo pipefail
cd "$(dirname "$0")/.."

export BROWSE_KEYS=${BROWSE_LATENCY_KEYS:-${BROWSE_KEYS:-10000000}}
go test -count=1 -v -timeout 1h -run TestManyKeys ./internal/feature/diagnose/keyspace
