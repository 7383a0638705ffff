#!/usr/bin/env bash
# Runs golangci-lint on every module that has code. "scripts/needs.sh linter" installs it.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/commands.sh

PATH=$PWD/bin/linter/bin:$PATH
export GOLANGCI_LINT_CACHE=$cache/lint/results

# With an empty cache the linter takes ten minutes. Its cached findings have absolute paths, so all checkouts can share
# them only through a copy at one place. Findings are printed with relative paths.
mkdir -p "$cache/lint"
exec 9>"$cache/lint/lock"
flock 9
rm -rf "$cache/lint/tree"
copy_checkout "$cache/lint/tree"
cd "$cache/lint/tree"

code=0
for module in . bench packaging test/e2e/browser test/kube test/kubestorage test/parity test/robustness; do
	(cd "$module" && GOGC=400 golangci-lint run --allow-parallel-runners --show-stats=false) || code=$?
done
exit "$code"
