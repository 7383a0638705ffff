#!/usr/bin/env bash
# Tests clusters with --peers. The simulator runs SELF_HEALING_SEEDS (200) seeds of each story. Real processes are
# killed at each step of an admission, and change their secret SELF_HEALING_SECRETS (100) times.
set -euo pipefail
cd "$(dirname "$0")/.."

seeds=${SELF_HEALING_SEEDS:-200}
export HEALING=full HOLDFAST_SECRET_CHANGES=${SELF_HEALING_SECRETS:-100}
go test -count=1 -timeout 1h -run 'TestListed|TestMistakes' ./internal/testkit/sim \
	-args -listed-seeds="$seeds" -mistake-seeds="$seeds"
go test -count=1 -timeout 2h -run 'TestSites|TestObservers' ./internal/testkit/sim -args -site-seeds="$seeds"
# One seed crashes at each of several hundred operations, so fewer seeds do.
go test -count=1 -timeout 2h -run TestRecoveryCrashes ./internal/testkit/sim \
	-args -site-seeds=$((seeds / 25 + 1)) -crash-stride=1
go test -count=1 -v -timeout 1h -run 'TestThreeCommands|TestAllStartOrders' ./test/e2e
go test -count=1 -run TestDroppedSecretLosesNoRequest ./test/e2e
