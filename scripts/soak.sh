#!/usr/bin/env bash
# Kills members under load SOAK_KILLS times (default 200), and checks that no acknowledged write is
# lost. One of the tests kills a member during a request that deletes SOAK_BIG_DELETE keys (default
# 5,000,000).
set -euo pipefail
cd "$(dirname "$0")/.."

export HOLDFAST_KILLS="${SOAK_KILLS:-200}" HOLDFAST_BIG_DELETE="${SOAK_BIG_DELETE:-5000000}"
tests='Soak|Kill'
packages=$(scripts/packages-with-tests.sh "$tests")
# shellcheck disable=SC2086 # packages is a list
exec go test -count=1 -v -timeout "${SOAK_TIMEOUT:-4h}" -run "$tests" $packages
