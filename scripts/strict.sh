#!/usr/bin/env bash
# Runs a target of the Makefile as "make release-check" and the workflow do: "scripts/strict.sh soak". It fails if the
# target fails, if it finds no test, or if a test was skipped that scripts/skips.sh does not allow. Further arguments
# are passed to make.
set -uo pipefail
cd "$(dirname "$0")/.." || exit
target=${1:?name a target of the Makefile}
PATH=$PWD/bin/h2spec:$PATH # from scripts/prerequisites.sh

log=$(mktemp) || exit
trap 'rm -f "$log"' EXIT

# skipped prints a row for each skipped test in the log, in the format of internal/testkit/summary. The reason for a
# skip is the test's last message. Parallel tests take turns, and a line with "===" says whose messages follow.
skipped() {
	awk -v OFS='\t' '
		/^=== (RUN|CONT|NAME) / { test = $3 }
		/^=== RUN / { delete message[test] }
		sub(/^ +[A-Za-z0-9_.]+\.go:[0-9]+: /, "") { gsub(/\t/, " "); message[test] = $0; next }
		/^ *--- SKIP: / { print "skip", 0, $3, message[$3] }' "$log"
}

# Only verbose tests report their skips. Unlike -v, the flag -test.v has no effect on other commands of go.
code=0
CI=true GOFLAGS="${GOFLAGS:-} -test.v" make "$@" 2>&1 | tee "$log" || code=1
skipped | sort -u | scripts/skips.sh "$target" || code=1
# go test succeeds if its pattern matches nothing, as it does after a test was renamed or moved.
if grep -qF '[no tests to run]' "$log" && ! grep -qE '^--- (PASS|FAIL): ' "$log"; then
	echo "make $target has run no test. Correct the patterns and packages in its script." >&2
	code=1
fi
exit "$code"
