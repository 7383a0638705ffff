#!/usr/bin/env bash
# Runs each suite of test/suites.txt that has not passed on this commit, at its smallest size. Then it prints the
# latest result of each suite with its commit, and fails unless all have passed.
#
#   FROM     begins at this suite; those before it may have passed on an earlier commit
#   SUITES   runs and judges only these suites, even if they have passed
#   GATE     runs, judges and prints only the suites of this gate
#
# bin/release-check has a log of each run, and the file "results". That file gets a line when a suite begins and when
# it ends, so an interrupted run never leaves an earlier success as the latest result.
set -euo pipefail
cd "$(dirname "$0")/.."

directory=bin/release-check
results=$directory/results # suite, verdict, commit, seconds, log

refuse() {
	echo "$*" >&2
	exit 2
}

# tree_state prints the commit, with a mark if the files differ from it.
tree_state() {
	local commit changes
	commit=$(git rev-parse --short=12 HEAD) && changes=$(git status --porcelain) || return
	echo "$commit${changes:++changes}"
}

# refuse_settings ends the script if a variable could make a suite test less, or test another binary.
refuse_settings() {
	local suite=$1 prefix variable
	prefix=$(tr a-z- A-Z_ <<<"$suite")_
	for variable in $(compgen -e); do
		# A script reads an earlier name as the default of today's: ${FUZZ_TIME:-${FUZZTIME:-30s}}.
		if [[ $variable == "$prefix"* || $variable == HOLDFAST_* || $(<"scripts/$suite.sh") == *":-\${$variable:-"* ]]; then
			refuse "$variable could change what $suite tests. Unset it, or run \"make $suite\"."
		fi
	done
}

# latest sets verdict, commit, seconds and log to the latest result of a suite.
latest() {
	local line
	line=$(awk -v suite="$1" '$1 == suite { line = $0 } END { print line }' "$results")
	read -r _ verdict commit seconds log <<<"${line:-$1 not-run - 0}"
}

# has_passed reports whether a suite's latest result is a success of exactly the present files.
has_passed() {
	latest "$1"
	[[ $verdict == passed && $commit == "$(tree_state)" && $commit != *+changes ]]
}

# run runs a suite, and records its result.
run() {
	local suite=$1 verdict=passed began=$SECONDS commit settings log
	commit=$(tree_state)
	settings=$(scripts/suites.sh smallest "$suite")
	log=$directory/$suite.$(($(wc -l <"$results") + 1)).log
	echo "== make $suite${settings:+ $settings} >$log"
	echo "$suite unfinished $commit 0 $log" >>"$results"
	# Flags of the calling make, such as --ignore-errors, must not hide a failure.
	# shellcheck disable=SC2086 # one argument for each setting
	MAKEFLAGS='' scripts/strict.sh "$suite" $settings </dev/null >"$log" 2>&1 || verdict=FAILED
	[ "$commit" = "$(tree_state)" ] || commit=${commit%+changes}+changes
	echo "$suite $verdict $commit $((SECONDS - began)) $log" >>"$results"
	[ $verdict = passed ] || tail -n 20 "$log"
	echo "== $suite $verdict"
}

# report prints the latest result of every suite. A success does not hide a failure of the same commit.
report() {
	local suite current=0 count=0
	echo "== results"
	for suite in $all; do
		count=$((count + 1))
		if has_passed "$suite"; then current=$((current + 1)); fi
		if [ "$verdict" = passed ] && grep -q "^$suite FAILED $commit " "$results"; then
			log+=" (it has also failed on this commit)"
		fi
		printf '%-18s %-10s %-20s %6d s  %s\n' "$suite" "$verdict" "$commit" "$seconds" "$log"
	done
	echo "$current of $count suites have passed on $(tree_state)."
}

gate=${GATE:-}
[ -z "$gate" ] || grep -qxFe "$gate" <<<"$(scripts/suites.sh gates)" || refuse "There is no gate $gate. \"make suites\" lists them."
all=$(scripts/suites.sh names "$gate")
only=$(xargs <<<"${SUITES:-}")
from=${FROM:-}
[ -z "$only" ] || [ -z "$from" ] || refuse "Set either FROM or SUITES."
for suite in $only ${from:+"$from"}; do
	grep -qxFe "$suite" <<<"$all" || refuse "There is no suite $suite${gate:+ in the gate $gate}. \"make suites\" lists them."
done
judged=${only:-$all}
chosen=$judged
[ -z "$from" ] || chosen=$(sed -n "/^$from\$/,\$p" <<<"$all")
for suite in $chosen; do refuse_settings "$suite"; done
unset FROM SUITES GATE

scripts/prerequisites.sh
mkdir -p "$directory"
touch "$results"
trap 'report; exit 130' INT TERM
began_on=$(tree_state)
for suite in $chosen; do
	if [ -n "$only" ] || ! has_passed "$suite"; then run "$suite"; fi
done
report
for suite in $judged; do
	latest "$suite"
	[ "$verdict" = passed ] || exit 1
done
[ "$began_on" = "$(tree_state)" ] || refuse "The files have changed during the check. Run it again."
