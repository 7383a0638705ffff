#!/usr/bin/env bash
# Reads the list of the long suites, test/suites.txt, and keeps their durations.
#
#   suites.sh                          describes the gates and their suites, with the duration of each last run
#   suites.sh gates                    prints the names of the gates
#   suites.sh names [MACHINE | GATE]   prints the names of all suites, or of those of one kind of machine or one gate
#   suites.sh smallest SUITE           prints the settings with which "make release-check" runs a suite
#   suites.sh note SUITE began|passed  notes the time; the Makefile calls it before and after a suite
# shellcheck disable=SC2016 # the fields of awk
set -eu
cd "$(dirname "$0")/.."

durations=bin/suite-durations # lines of suite, "began" or "passed", and the time in seconds
wanted=${2:-}

# rows runs an awk program on the list. A row's gate is in the variable gate, and heading is set in the line of a gate.
rows() {
	awk -F ' *[|] *' -v wanted="$wanted" -v durations="$durations" '
		/^(#|$)/ { next }
		{ heading = /^\[/ }
		heading { gate = substr($0, 2, index($0, "]") - 2) }
		'"$1" test/suites.txt
}

describe() {
	echo '"make SUITE" runs a suite, and "make GATE" the part of "make release-check" that belongs to a gate.'
	echo 'docs/dev/longer-runs.md has their settings. A duration is that of the last complete run in this checkout.'
	rows '
		BEGIN {
			while ((getline line <durations) > 0) {
				split(line, note, " ")
				if (note[2] == "began") began[note[1]] = note[3]
				if (note[2] != "passed" || !(note[1] in began)) continue
				seconds = note[3] - began[note[1]]
				last[note[1]] = seconds < 100 ? seconds " s" : int(seconds / 60 + 0.5) " min"
			}
		}
		heading { printf "\n%s:%s\n", gate, substr($0, index($0, "]") + 1); next }
		{ printf "  %-18s%-9s%s\n", $1, ($1 in last) ? last[$1] : "-", $3 }'
}

case ${1:-} in
'') describe ;;
gates) rows 'heading { print gate }' ;;
names) rows '!heading && (wanted == "" || $2 == wanted || gate == wanted) { print $1 }' ;;
smallest) rows '$1 == wanted { print $4 }' ;;
note) mkdir -p bin && echo "$2 $3 $(date +%s)" >>"$durations" ;;
*)
	echo "Usage: scripts/suites.sh [gates | names [MACHINE | GATE] | smallest SUITE | note SUITE began|passed]" >&2
	exit 2
	;;
esac
