#!/usr/bin/env bash
# Runs golangci-lint on every module that has code. It first puts the linter into bin/tools if it
# is not there: from conda-forge if there is micromamba, and otherwise from source.
set -euo pipefail
cd "$(dirname "$0")/.."

version=2.12.2
tools=$PWD/bin/tools
PATH=$tools/bin:$PATH
# Cached findings have the paths of the checkout that made them, and would miss the exclusions here.
export GOLANGCI_LINT_CACHE=$PWD/bin/lint-cache

if ! [ -x "$tools/bin/golangci-lint" ]; then
	if ! { command -v micromamba && micromamba create -y -q -p "$tools" -c conda-forge "golangci-lint=$version"; } >/dev/null; then
		GOBIN=$tools/bin go install "github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v$version"
	fi
fi
code=0
lint() { (cd "$1" && golangci-lint run --allow-parallel-runners --show-stats=false) || code=$?; }
# The linter compiles all tests. With the setting of the stages that run them, they are compiled only once.
CGO_ENABLED=0 lint .
for module in bench packaging test/e2e/browser test/kube test/kubestorage test/parity test/robustness; do
	lint "$module"
done
exit "$code"
