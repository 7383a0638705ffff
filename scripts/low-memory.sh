#!/usr/bin/env bash
# Runs a member with 512 MiB under large lists and requests, and prints its peaks.
set -euo pipefail
cd "$(dirname "$0")/.."

MEMORY_LISTS=1 go test -count=1 -v -timeout 1h -run TestSmallMemory ./test/e2e
