#!/usr/bin/env bash
# Measures the statement coverage of the product in the suites that the arguments name, or in those of CI. It counts the
# test processes and the processes of the holdfast binary, except those that a test kills. It leaves the profile in
# bin/coverage.txt.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/environment.sh

# The race detector runs no other tests, and the packages cannot hold the script below.
[ $# -gt 0 ] || set -- test slow processes proxies browser parity kube migration bench-tests
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
export TEST_COVERAGE=$tmp/counters HOLDFAST_BINARY=$tmp/holdfast
mkdir -p "$TEST_COVERAGE" bin
GOFLAGS="$GOFLAGS -cover" scripts/build.sh "$tmp/counting"
# Tests start the binary under other names and with their own environments.
printf '#!%s\nGOCOVERDIR=%q exec -a "$0" %q "$@"\n' "$BASH" "$TEST_COVERAGE" "$tmp/counting" >"$HOLDFAST_BINARY"
chmod +x "$HOLDFAST_BINARY"

code=0
scripts/suites.sh run "$@" || code=$?
go tool covdata textfmt -i "$TEST_COVERAGE" -o "$tmp/all"
grep -vE '^holdfast/(examples|test|internal/testkit)/|/[a-z]+test/|\.pb\.go:' "$tmp/all" >bin/coverage.txt
awk 'NR > 1 { size[$1] = $2; if ($3) hit[$1] = 1 }
END {
	for (block in size) { all += size[block]; if (block in hit) covered += size[block] }
	printf "%d of %d statements of the product are covered: %.1f%%\n", covered, all, 100 * covered / all
}' bin/coverage.txt
echo 'For each function: go tool cover -func=bin/coverage.txt'
exit "$code"
