#!/usr/bin/env bash
# Upgrades the members of a cluster under load one after the other, from a release to this build, takes all of them
# back, upgrades them again and raises the machine version. UPGRADE_RELEASES lists the commits of the releases; the
# default is all of them. Their binaries are kept in bin/releases. A failed release does not stop the others.
set -euo pipefail
cd "$(dirname "$0")/.."

failed=
for release in ${UPGRADE_RELEASES:-${RELEASED:-$(scripts/released.sh)}}; do
	echo "== from $release"
	commit=$(scripts/released.sh --commit "$release")
	HOLDFAST_RELEASED=$(scripts/released.sh "$commit")
	export HOLDFAST_RELEASED
	tests='TestRollingUpgrade|TestFailoverBesideRelease|TestBackupOfRelease|TestCommandsAgainstRelease'
	# The move to a secret and --peers, without a failed request.
	[[ $commit == "$(scripts/released.sh --commit 0.1.0)" ]] || tests+='|TestMoveToSecret/from_no_TLS'
	go test -count=1 -v -run "$tests" ./test/e2e || failed+=" $release"
done
if [ -n "$failed" ]; then
	echo "The upgrade has failed from:$failed" >&2
	exit 1
fi
