#!/usr/bin/env bash
# Lists the packages that have a test or a fuzz target whose name matches the regular expression $1. With ./..., go
# would link a test binary for each of the other packages too, which takes minutes.
set -euo pipefail
cd "$(dirname "$0")/.."
pattern=${1:?give a regular expression}

go list -f '{{.ImportPath}} {{join .TestGoFiles " "}} {{join .XTestGoFiles " "}}' ./... | while read -r package files; do
	# shellcheck disable=SC2086 # files is a list
	names=$(cd ".${package#holdfast}" && sed -nE 's/^func ((Test|Fuzz)[A-Za-z0-9_]*)\(.*/\1/p' /dev/null $files)
	if grep -qE "$pattern" <<<"$names"; then echo "$package"; fi
done
