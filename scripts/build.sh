#!/usr/bin/env bash
# Builds the binary, for users, tests and releases alike. Go links it again only if it is outdated.
#
#   build.sh [FILE [LINKER_FLAG...]]   the default is bin/holdfast; a relative FILE begins at the root of the checkout
#
# CGO_ENABLED=1 asks for cgo, and GOOS and GOARCH for another system. For a debugger, use a plain "go build".
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/environment.sh

# progress counts the packages that go build lists, and passes its other messages on.
progress() {
	local line compiled=0
	while IFS= read -r line; do
		if [[ $line == *[[:space:]]* ]]; then
			echo "$line"
		elif ((++compiled % 50 == 0)); then
			echo "compiled $compiled packages; a first build takes some minutes"
		fi
	done
}

linker_flags=(-s -w "${@:2}")
# GOGC makes the compiler and the linker faster. Profile-guided optimization (-pgo) brings no gain.
GOGC=400 go build -v -ldflags="${linker_flags[*]}" -o "${1:-bin/holdfast}" ./cmd/holdfast 2>&1 | progress >&2
