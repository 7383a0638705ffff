#!/usr/bin/env bash
# Installs the client libraries that the tests and "make client-faults" run, with nginx and the firewall.
set -euo pipefail
cd "$(dirname "$0")/.."

command -v npm >/dev/null || scripts/packages.sh nodejs npm
if command -v npm >/dev/null && ! [ -d test/e2e/testdata/node/node_modules/etcd3 ]; then
	npm install --prefix test/e2e/testdata/node --no-package-lock --ignore-scripts --no-audit --no-fund --silent ||
		echo "npm cannot install the package etcd3. The tests that need it are skipped." >&2
fi
scripts/packages.sh iproute2 nftables nginx-light python3-etcd3 python3-etcd3gw python3-etcd patroni
