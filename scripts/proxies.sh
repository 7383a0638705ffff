#!/usr/bin/env bash
# Tests a member behind nginx, HAProxy, Caddy and a proxy in Go, with watches that are idle for PROXIES_SECONDS (300).
set -euo pipefail
cd "$(dirname "$0")/.."

export PROXY_SECONDS=${PROXIES_SECONDS:-${PROXY_SECONDS:-300}}
go test -count=1 -v -parallel 8 -timeout 4h ./internal/testkit/reverseproxy
