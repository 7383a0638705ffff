#!/bin/sh
# Reads the list of the long suites, test/suites.txt.
#
#   suites.sh                   describes the suites
#   suites.sh names [MACHINE]   prints the names of all suites, or of those for one kind of machine
#   suites.sh smallest SUITE    prints the settings with which "make release-check" runs a suite
# shellcheck disable=SC2016 # the fields of awk
set -eu
cd "$(dirname "$0")/.."

wanted=${2:-}
rows() { awk -F ' *[|] *' -v wanted="$wanted" "/^(#|\$)/ { next } $1" test/suites.txt; }

case ${1:-} in
'')
	echo '"make NAME" runs a suite. docs/dev/longer-runs.md has their settings, and says what they need.'
	rows '{ printf "  %-18s%s\n", $1, $3 }'
	;;
names) rows 'wanted == "" || $2 == wanted { print $1 }' ;;
smallest) rows '$1 == wanted { print $4 }' ;;
*)
	echo "Usage: scripts/suites.sh [names [MACHINE] | smallest SUITE]" >&2
	exit 2
	;;
esac
