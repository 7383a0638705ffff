#!/bin/sh
# Copies the rows that internal/testkit/summary has written from standard input to standard output. It turns each skip
# that test/allowed-skips.txt does not allow into a failure, and then exits with 1.
#
# The optional argument is the target of the Makefile that has run. Elsewhere a test may be skipped because that target
# runs it, but not in the target itself.
exec awk -v target="${1:-}" -F '\t' -v OFS='\t' '
	NR == FNR { if (!/^(#|[ \t]*$)/) allowed[$0]; next }
	$1 == "skip" && target != "" && index($4, "make " target " ") {
		$1 = "fail"
		$4 = "it was skipped by the target that should run it: " $4
		code = 1
	}
	$1 == "skip" {
		for (pattern in allowed) if ($4 ~ pattern) { print; next }
		$1 = "fail"
		$4 = "it was skipped, which test/allowed-skips.txt does not allow: " $4
		code = 1
	}
	{ print }
	END { exit code }' "$(dirname "$0")/../test/allowed-skips.txt" -
