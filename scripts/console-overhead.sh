#!/usr/bin/env bash
# Measures what ten browsers cost other clients, in periods of CONSOLE_OVERHEAD_SECONDS (5) with and without them.
set -euo pipefail
cd "$(dirname "$0")/.."

export TABS_SECONDS=${CONSOLE_OVERHEAD_SECONDS:-${TABS_SECONDS:-5}}
go test -count=1 -v -run TestTabs ./test/e2e
