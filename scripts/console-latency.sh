#!/usr/bin/env bash
# Measures the console in Chromium, with CONSOLE_LATENCY_KEYS (10000000) keys and CONSOLE_LATENCY_LEASES (100000)
# leases.
set -euo pipefail
cd "$(dirname "$0")/.."

export CONSOLE_KEYS=${CONSOLE_LATENCY_KEYS:-${CONSOLE_KEYS:-10000000}}
export CONSOLE_LEASES=${CONSOLE_LATENCY_LEASES:-${CONSOLE_LEASES:-100000}}
scripts/packages.sh chromium libnss3-tools openssl
go test -C test/e2e/browser -count=1 -v -timeout 1h -run 'TestTree$|TestLeasePages'
