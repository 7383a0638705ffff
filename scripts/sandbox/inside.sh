# What all scenarios use. They run in a sandbox, whose bridge connects their hosts 10.0.0.N.
# shellcheck shell=bash
set -euo pipefail
[ -e /run/sandbox ] || { echo "Run this in a sandbox." >&2; exit 1; }
repository=$PWD
cd
if ! ip link show hosts &>/dev/null; then
	ip link add hosts address 02:00:00:00:00:fe up type bridge
	ip address add 10.0.0.254/24 dev hosts
fi

note() { printf '%4d s  %s\n' $SECONDS "$*"; }
fails() { ! "$@"; }

# says succeeds if a command prints the extended regular expression $1, whatever its exit code.
says() {
	local text
	text=$("${@:2}" 2>&1) || true
	echo "$text"
	grep -qE -- "$1" <<<"$text"
}

# reach repeats a command until it succeeds, for up to six minutes, and must runs it once. $1 describes the expected state.
reach() { within 360 "$@"; }
must() { within 0 "$@"; }
within() {
	local end=$((SECONDS + $1))
	until "${@:3}" >said 2>&1; do
		[ $SECONDS -lt $end ] || { note "NOT reached: $2"; tail -n 30 said; exit 1; }
		sleep 1
	done
	note "$2"
}

# blocks writes the shell blocks under the heading $2 of the manual's page $1 to the files block-1, block-2 and so on.
blocks() {
	rm -f block-*
	awk -v heading="$2" '
		/^```/ { file = $0 == "```sh" && found ? "block-" ++n : ""; next }
		file { print >file; next }
		sub(/^#+ /, "") { found = $0 == heading }
		END { if (!n) { print "The manual has no commands under: " heading; exit 1 } }' "$repository/docs/operations/$1"
}
