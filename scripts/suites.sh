#!/usr/bin/env bash
# Builds and starts the runner of test/suites.txt, which is internal/testkit/suites. The Makefile shows its use.
set -euo pipefail
cd "$(dirname "$0")/.."
export CGO_ENABLED=0 # we test what we ship
. scripts/environment.sh

GOGC=400 go build -o bin/test/ ./internal/testkit/suites ./internal/testkit/summary
exec bin/test/suites "$@"
