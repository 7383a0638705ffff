#!/usr/bin/env bash
# Measures Holdfast and etcd side by side. BENCH_ROWS (marks) selects the rows; kube is a Kubernetes control plane.
# Instead, BENCH_RUNS may name a file with the flags of one run on each line. A failed run does not stop the others.
set -euo pipefail
cd "$(dirname "$0")/.."

if [ -z "${BENCH_RUNS:-}" ]; then
	exec go run -C bench . -rows "${BENCH_ROWS:-marks}"
fi
[ -z "${BENCH_ROWS:-}" ] || { echo "Set either BENCH_ROWS or BENCH_RUNS." >&2; exit 2; }
runs=$(grep -vE '^[[:space:]]*(#|$)' "$BENCH_RUNS") || { echo "$BENCH_RUNS lists no run." >&2; exit 2; }

code=0
while read -ra flags; do
	echo "== ${flags[*]}"
	go run -C bench . "${flags[@]}" </dev/null || code=1
done <<<"$runs"
exit "$code"
