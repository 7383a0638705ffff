#!/usr/bin/env bash
# Installs what the tests of the Helm chart need: Helm, kubectl, kube-apiserver and
# kube-controller-manager from conda-forge into bin/kubernetes, and Debian's iproute2. Without
# micromamba it installs none of the four, and the tests look for them on the PATH. HELM_VERSION
# selects another Helm.
set -euo pipefail
cd "$(dirname "$0")/.."

scripts/packages.sh iproute2
wanted="kubernetes-server=1.34.3 kubernetes-client=1.34.3 kubernetes-helm=${HELM_VERSION:-4.2.0}"
tools=$PWD/bin/kubernetes
if [ -n "${KUBERNETES:-}" ] || [ "$(cat "$tools/installed" 2>/dev/null)" = "$wanted" ]; then
	exit 0
fi
rm -rf "$tools"
# shellcheck disable=SC2086 # one argument for each package
if { command -v micromamba && micromamba create -y -q -p "$tools" -c conda-forge $wanted; } >/dev/null; then
	echo "$wanted" >"$tools/installed"
else
	echo "micromamba is missing or cannot install $wanted. The tests that need them say so." >&2
fi
