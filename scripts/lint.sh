#!/usr/bin/env bash
# Runs golangci-lint on every module that has code. "scripts/needs.sh linter" installs it.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/environment.sh

PATH=$PWD/bin/linter/bin:$PATH
# Cached findings have the paths of the checkout that made them, and would miss the exclusions here.
export GOLANGCI_LINT_CACHE=$PWD/bin/lint-cache

code=0
for module in . bench packaging test/e2e/browser test/kube test/kubestorage test/parity test/robustness; do
	(cd "$module" && GOGC=400 golangci-lint run --allow-parallel-runners --show-stats=false) || code=$?
done
exit "$code"
