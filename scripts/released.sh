#!/usr/bin/env bash
# Without an argument, lists the commits of the releases, the newest first. With a commit, builds its binary unless
# bin/releases has it, and prints the path.
set -euo pipefail
cd "$(dirname "$0")/.."

releases=(
	caed660f # 0.5.0
	e5d433a # 0.4.0
	358af87 # 0.3.0, the later build
	a856bc7 # 0.3.0
	430b341 # 0.2.0
	3ac0de1 # 0.1.0
)

if [ $# = 0 ]; then
	printf '%s\n' "${releases[@]}"
	exit
fi
commit=$(git rev-parse --verify "$1^{commit}")
binary=$PWD/bin/releases/$commit/holdfast
if ! [ -x "$binary" ]; then
	tmp=$(mktemp -d)
	trap 'rm -rf "$tmp"' EXIT
	git archive "$commit" | tar -x -C "$tmp"
	go build -C "$tmp" -trimpath -buildvcs=false -o "$binary" ./cmd/holdfast
fi
echo "$binary"
