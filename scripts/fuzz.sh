#!/usr/bin/env bash
# Runs every fuzz target for the given time, such as 30s, one after the other. Go stores a failing input in the package's
# testdata/fuzz, and the ordinary tests use it from then on. A failed target does not stop the others.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/commands.sh
lasting=${1:?give the time for each target}

failed=()
for package in $(packages_with '^func Fuzz'); do
	names=$(go test -list '^Fuzz' "$package")
	for target in $(grep '^Fuzz' <<<"$names" || true); do
		go test -run '^$' -fuzz "^$target\$" -fuzztime "$lasting" "$package" || failed+=("$package.$target")
	done
done
if [ ${#failed[@]} -gt 0 ]; then
	echo "These targets have failed: ${failed[*]}" >&2
	exit 1
fi
