#!/usr/bin/env bash
# Measures Holdfast and etcd side by side. BENCH_ROWS (marks) selects the rows; kube is a Kubernetes control plane.
set -euo pipefail
cd "$(dirname "$0")/.."

go run -C bench . -rows "${BENCH_ROWS:-marks}"
