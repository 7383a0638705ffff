#!/usr/bin/env bash
# Runs a light client at three members, while other clients overload them.
set -euo pipefail
cd "$(dirname "$0")/.."

CARELESS=full go test -C bench -count=1 -v -timeout 1h -run 'TestCarefulClient|TestFloods' ./rows
