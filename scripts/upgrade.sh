#!/usr/bin/env bash
# Upgrades the members of a cluster under load one after the other, from a release to this build, takes all
# of them back, upgrades them again and raises the machine version. RELEASED lists the commits of the releases;
# the default is all of them. Their binaries are kept in bin/releases. A failed release does not stop the others.
set -euo pipefail
cd "$(dirname "$0")/.."

releases=(
	e5d433a # 0.4.0
	358af87 # 0.3.0, the later build
	a856bc7 # 0.3.0
	430b341 # 0.2.0
	3ac0de1 # 0.1.0
)

tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
failed=
for release in ${RELEASED:-${releases[*]}}; do
	echo "== from $release"
	commit=$(git rev-parse --verify "$release^{commit}")
	export HOLDFAST_RELEASED=$PWD/bin/releases/$commit/holdfast
	if ! [ -x "$HOLDFAST_RELEASED" ]; then
		git archive --prefix="$commit/" "$commit" | tar -x -C "$tmp"
		go build -C "$tmp/$commit" -trimpath -buildvcs=false -o "$HOLDFAST_RELEASED" ./cmd/holdfast
	fi
	tests='TestRollingUpgrade|TestFailoverBesideRelease|TestBackupOfRelease'
	# The move to a secret and --peers, without a failed request.
	[[ $commit == 3ac0de1* ]] || tests+='|TestMoveToSecret/from_no_TLS'
	go test -count=1 -v -run "$tests" ./test/e2e || failed+=" $release"
done
if [ -n "$failed" ]; then
	echo "The upgrade has failed from:$failed" >&2
	exit 1
fi
