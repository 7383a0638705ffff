#!/usr/bin/env bash
# Runs the race detector over all packages with goroutines or shared state, without -short.
set -euo pipefail
cd "$(dirname "$0")/.."

packages=$(scripts/concurrent.sh)
# shellcheck disable=SC2086 # one argument for each package
go test -count=1 -race -timeout=1h $packages
