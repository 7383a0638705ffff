#!/usr/bin/env bash
# Does every kind of damage to ARCHIVE_DAMAGE_SEEDS (10) archives, and compares each state with a ledger. Another
# ARCHIVE_DAMAGE_CLOCK_SEEDS (40) archives are written while the clock jumps.
set -euo pipefail
cd "$(dirname "$0")/.."

export ARCHIVE_SEEDS=${ARCHIVE_DAMAGE_SEEDS:-${ARCHIVE_SEEDS:-10}}
export CLOCK_SEEDS=${ARCHIVE_DAMAGE_CLOCK_SEEDS:-40}
go test -count=1 -v -timeout 2h -run 'Test(Encrypted)?Archive(Damage|Ledger)|RoundTrip' ./internal/cli/admin
