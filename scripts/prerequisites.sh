#!/usr/bin/env bash
# Installs the programs without which the long suites skip tests. scripts/strict.sh fails for such a skip.
set -euo pipefail
cd "$(dirname "$0")/.."

scripts/packages.sh caddy curl etcd-client etcd-server haproxy openssl procps
scripts/clients.sh
GOBIN=$PWD/bin/h2spec go install -C test/h2spec tool
