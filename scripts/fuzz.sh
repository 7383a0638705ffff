#!/usr/bin/env bash
# Runs every fuzz target for FUZZ_TIME (default 30s), one after the other. Go stores a failing input in the package's
# testdata/fuzz, and the ordinary tests use it from then on.
set -euo pipefail
cd "$(dirname "$0")/.."

packages=$(scripts/packages-with-tests.sh '^Fuzz')
for package in $packages; do
	names=$(go test -list '^Fuzz' "$package")
	for target in $(grep '^Fuzz' <<<"$names" || true); do
		go test -run '^$' -fuzz "^$target\$" -fuzztime "${FUZZ_TIME:-${FUZZTIME:-30s}}" "$package"
	done
done
