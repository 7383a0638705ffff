#!/usr/bin/env bash
# Tests the Helm chart under a real kubelet, with CHART_UPGRADES (20) rolling upgrades. It needs root. CHART_TESTS is
# a regular expression, to run only some tests. CHART_HELM_VERSION selects another Helm.
set -euo pipefail
cd "$(dirname "$0")/.."

export HELM_VERSION=${CHART_HELM_VERSION:-${HELM_VERSION:-}}
scripts/kubelet.sh chart
