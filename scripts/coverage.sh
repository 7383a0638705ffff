#!/usr/bin/env bash
# Measures the statement coverage of the product over "make test" and "make integration", or over the
# stages of scripts/test.sh that the arguments name. It counts the test processes and the processes of
# the holdfast binary, except those that a test kills. It leaves the profile in bin/coverage.txt.
set -euo pipefail
cd "$(dirname "$0")/.."

# The race detector runs no other tests, and the packages cannot hold the script below.
[ $# -gt 0 ] || set -- test processes browser kube migration bench
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
export TEST_COVERAGE=$tmp/counters HOLDFAST_BINARY=$tmp/holdfast
mkdir -p "$TEST_COVERAGE" bin
go build -trimpath -buildvcs=false -cover -o "$tmp/counting" ./cmd/holdfast
# Tests start the binary under other names and with their own environments.
printf '#!%s\nGOCOVERDIR=%q exec -a "$0" %q "$@"\n' "$BASH" "$TEST_COVERAGE" "$tmp/counting" >"$HOLDFAST_BINARY"
chmod +x "$HOLDFAST_BINARY"

code=0
scripts/test.sh "$@" || code=$?
go tool covdata textfmt -i "$TEST_COVERAGE" -o "$tmp/all"
grep -vE '^holdfast/(examples|test|internal/testkit)/|/[a-z]+test/|\.pb\.go:' "$tmp/all" >bin/coverage.txt
awk 'NR > 1 { size[$1] = $2; if ($3) hit[$1] = 1 }
END {
	for (block in size) { all += size[block]; if (block in hit) covered += size[block] }
	printf "%d of %d statements of the product are covered: %.1f%%\n", covered, all, 100 * covered / all
}' bin/coverage.txt
echo 'For each function: go tool cover -func=bin/coverage.txt'
exit "$code"
