#!/usr/bin/env bash
# Runs the ordinary tests, for "make test" and CI. It stops at the first suite that fails, with the
# output and exit code of go test. No test gets a second run.
set -euo pipefail
cd "$(dirname "$0")/.."

# With -trimpath, the tests share the build cache with "make build" and with other checkouts.
# The linters include go vet, so go test need not repeat it.
export GOFLAGS="${GOFLAGS:-} -trimpath -vet=off"

# Python client, etcdctl and etcd, the tested proxies, rpm, and a browser for the tests of the
# console.
scripts/packages.sh python3-etcd3 etcd-client etcd-server nginx-light haproxy caddy rpm chromium libnss3-tools openssl

# One test uses grpc-js and is skipped without Node.
if command -v npm >/dev/null && ! [ -d test/e2e/testdata/node/node_modules/etcd3 ]; then
	npm install --prefix test/e2e/testdata/node --no-package-lock --ignore-scripts --no-audit --no-fund --silent ||
		echo "npm cannot install the package etcd3. The test that needs it says so." >&2
fi

scripts/lint.sh --install
scripts/kubernetes.sh

outputs=$(mktemp -d)
trap 'rm -rf "$outputs"' EXIT

# suite runs a command. After a failure it repeats the first lines of each failed test and crash,
# because the lines of many packages follow them, and a CI system may show only the end.
suite() {
	local code=0
	"$@" 2>&1 | tee "$outputs/suite" || code=$?
	[ "$code" = 0 ] || grep -aE -A12 '^(--- FAIL|panic: |fatal error: |signal: |WARNING: DATA RACE)' "$outputs/suite" |
		grep -avE '^(ok|\?) ' | cut -c1-300 | sed -n 1,40p >&2 || true
	return "$code"
}

# -count=1 disables go's cache of test results, because go does not know that many tests depend on
# the holdfast binary. The longest packages are named first, so that they start first.
suite go test -count=1 -timeout=30m ./test/e2e ./internal/daemon ./internal/testkit/sim ./test/e2e/browser ./...

# "make race" runs all tests with the race detector, so this run is short. Many of its tests wait
# for members, so one more package runs than there are cores.
if command -v "${CC:-gcc}" >/dev/null; then
	suite scripts/race.sh -count=1 -short -p $(($(getconf _NPROCESSORS_ONLN) + 1))
fi

# The tests of kube return to an etcd while leases of a few seconds run, so nothing runs beside them.
go test -C test/kube -count=1 -timeout=20m ./...

# The tests of the other nested modules mostly wait for members to start, so the modules run concurrently.
# Each has its own process group, to which an interrupt is forwarded. Their outputs are printed one
# after the other, with those of failed modules last.
modules=(test/parity bench packaging)
set -m
groups=()
trap 'kill -INT -- "${groups[@]/#/-}"' INT TERM
for module in "${modules[@]}"; do
	(cd "$module" && exec go test -count=1 -timeout=20m ./...) >"$outputs/${module##*/}" 2>&1 &
	groups+=($!)
done
code=0
failed=()
for i in "${!modules[@]}"; do
	if wait "${groups[$i]}"; then
		cat "$outputs/${modules[$i]##*/}"
	else
		code=$?
		failed+=("$outputs/${modules[$i]##*/}")
	fi
done
[ "$code" = 0 ] || cat "${failed[@]}"
exit "$code"
