#!/usr/bin/env bash
# Migrates from each version of etcd in ETCD_MIGRATION_VERSIONS and back, with ETCD_MIGRATION_KILLS (4) kills during
# the cut-overs of each, and ETCD_MIGRATION_JOURNEYS (32) journeys.
# ETCD_MIGRATION_DIR keeps etcd's programs for the next run.
set -euo pipefail
cd "$(dirname "$0")/.."

export ETCDS=${ETCD_MIGRATION_VERSIONS:-${ETCDS:-3.4 3.5 3.6 3.7 3.8}}
export CUTOVER_KILLS=${ETCD_MIGRATION_KILLS:-${CUTOVER_KILLS:-4}}
export ETCDS_DIR=${ETCD_MIGRATION_DIR:-${ETCDS_DIR:-}}
scripts/packages.sh etcd-server etcd-client
go test -C test/parity -count=1 -v -timeout 4h -run TestEtcds ./...
