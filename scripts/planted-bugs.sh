#!/usr/bin/env bash
# Shows that tests of "make test" catch planted faults. It applies each patch in test/faults, or those
# that the arguments name, to a copy of the tree, and runs the tests that the patch names.
# A fault is caught if a test fails with the patch, and the same test passes without it.
#
# A patch begins with a sentence about the fault and the lines "Package:" and "Tests:", a pattern for
# "go test -run". It has no lines of context (git diff -U0), so it applies as long as the changed line exists.
set -euo pipefail
cd "$(dirname "$0")/.."
root=$PWD
. scripts/commands.sh # so the copy shares the build cache with "make test"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
copy_checkout "$work/tree"
cd "$work/tree"

# try prints the verdict on a patch, and fails unless a test has caught its fault.
try() {
	local patch=$1 package test
	package=$(sed -n 's/^Package: //p' "$patch")
	if ! git apply --unidiff-zero "$patch" 2>"$work/output"; then
		echo "STALE: the patch does not apply"
		return 1
	fi
	go test -count=1 -failfast -timeout=10m -run "$(sed -n 's/^Tests: //p' "$patch")" -skip 'Integration$' "$package" >"$work/output" 2>&1 || true
	# Without context, the reverse of a patch may put a line back in the wrong place.
	git apply --numstat "$patch" | cut -f3 | tar -C "$root" -T - -cf - | tar -xf -
	test=$(sed -n 's/^--- FAIL: \([A-Za-z0-9_]*\).*/\1/p' "$work/output" | sed -n 1p)
	if [ -z "$test" ]; then
		echo "MISSED: no test of $package fails"
		return 1
	fi
	if ! go test -count=1 -run "^$test\$" "$package" >"$work/output" 2>&1; then
		echo "UNCLEAR: $test of $package fails without the patch too"
		return 1
	fi
	echo "caught by $test of $package"
}

[ $# -gt 0 ] || set -- "$root"/test/faults/*.patch
code=0
for name; do
	name=$(basename "$name" .patch)
	printf '%-26s' "$name"
	if ! try "$root/test/faults/$name.patch"; then
		sed -n '1,20s/^/    /p' "$work/output"
		code=1
	fi
done
exit "$code"
