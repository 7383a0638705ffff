#!/usr/bin/env bash
# Upgrades the members of a cluster under load one after the other, from a release to this build, takes all
# of them back, upgrades them again and raises the machine version. RELEASED lists the commits of the releases;
# the default is 0.1.0 and 0.2.0.
set -euo pipefail
cd "$(dirname "$0")/.."

tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
for release in ${RELEASED:-3ac0de1 430b341}; do
	echo "== from $release"
	mkdir "$tmp/$release"
	git archive "$release" | tar -x -C "$tmp/$release"
	(cd "$tmp/$release" && go build -trimpath -buildvcs=false -o holdfast.bin ./cmd/holdfast)
	HOLDFAST_RELEASED=$tmp/$release/holdfast.bin go test -count=1 -v -run 'TestRollingUpgrade|TestFailoverBesideRelease|TestBackupOfRelease' ./test/e2e
	if [ "$release" != 3ac0de1 ]; then # the move to a secret and --peers, without a failed request
		HOLDFAST_RELEASED=$tmp/$release/holdfast.bin go test -count=1 -v -run TestMoveToSecret/from_no_TLS ./test/e2e
	fi
done
