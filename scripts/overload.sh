#!/usr/bin/env bash
# Runs a light client at three members, while other clients overload them. Then thirty tenants run the lab, beside
# tenants that leak and overwrite.
set -euo pipefail
cd "$(dirname "$0")/.."

CARELESS=full go test -C bench -count=1 -v -timeout 1h -run 'TestCarefulClient|TestFloods' ./rows
scripts/packages.sh python3-etcd3
CARELESS=full OVERLOAD_LABS=${OVERLOAD_LABS:-10} OVERLOAD_BCRYPT_COST=${OVERLOAD_BCRYPT_COST:-10} \
	go test -count=1 -v -timeout 1h -run TestClassIntegration ./test/e2e
