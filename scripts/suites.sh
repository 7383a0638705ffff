#!/usr/bin/env bash
# Reads the list of the long suites, test/suites.txt, and runs them.
#
#   suites.sh                          describes the gates and their suites, with the duration of each last run
#   suites.sh gates                    prints the names of the gates
#   suites.sh names [MACHINE | GATE]   prints the names of all suites, or of those of one kind of machine or one gate
#   suites.sh smallest SUITE           prints the settings with which "make release-check" runs a suite
#   suites.sh run SUITE                runs a suite, and records its duration
# shellcheck disable=SC2016 # the fields of awk
set -eu
cd "$(dirname "$0")/.."

durations=bin/suite-durations # a line for each run: suite, seconds, exit code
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
	echo 'docs/dev/longer-runs.md has their settings. A duration is that of the last run in this checkout.'
	rows '
		BEGIN {
			while ((getline line <durations) > 0) {
				split(line, run, " ")
				last[run[1]] = run[2] < 100 ? run[2] " s" : int(run[2] / 60 + 0.5) " min"
				if (run[3] != 0) last[run[1]] = last[run[1]] ", failed"
			}
		}
		heading { printf "\n%s:%s\n", gate, substr($0, index($0, "]") + 1); next }
		{ printf "  %-18s%-17s%s\n", $1, ($1 in last) ? last[$1] : "not run", $3 }'
}

run() {
	local code=0
	"scripts/$1.sh" || code=$?
	mkdir -p bin
	echo "$1 $SECONDS $code" >>"$durations"
	return "$code"
}

case ${1:-} in
'') describe ;;
gates) rows 'heading { print gate }' ;;
names) rows '!heading && (wanted == "" || $2 == wanted || gate == wanted) { print $1 }' ;;
smallest) rows '$1 == wanted { print $4 }' ;;
run) run "${2:?name a suite}" ;;
*)
	echo "Usage: scripts/suites.sh [gates | names [MACHINE | GATE] | smallest SUITE | run SUITE]" >&2
	exit 2
	;;
esac
