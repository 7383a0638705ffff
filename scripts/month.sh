#!/usr/bin/env bash
# Runs MONTH_MEMBERS (1) members for MONTH_DAYS (34) days of virtual time. The last days must be like the first.
set -euo pipefail
cd "$(dirname "$0")/.."

go test -count=1 -v -timeout 0 ./internal/testkit/month -args -days="${MONTH_DAYS:-34}" -members="${MONTH_MEMBERS:-1}"
