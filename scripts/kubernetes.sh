#!/usr/bin/env bash
# Installs Helm, kubectl, kubeadm and the control plane of Kubernetes from conda-forge into bin/kubernetes,
# and the packages that its arguments name. Without micromamba it installs nothing, and the tests look
# for the programs on the PATH. HELM_VERSION selects another Helm.
set -euo pipefail
cd "$(dirname "$0")/.."

scripts/packages.sh iproute2
wanted="kubernetes-server=1.34.3 kubernetes-client=1.34.3 kubernetes-helm=${HELM_VERSION:-4.2.0}${*:+ $*}"
tools=$PWD/bin/kubernetes
if [ -n "${KUBERNETES:-}" ] || grep -qsF "$wanted" "$tools/installed"; then
	exit 0
fi
rm -rf "$tools"
# shellcheck disable=SC2086 # one argument for each package
if { command -v micromamba && micromamba create -y -q -p "$tools" -c conda-forge $wanted; } >/dev/null; then
	echo "$wanted" >"$tools/installed"
else
	echo "micromamba is missing or cannot install $wanted. The tests that need them say so." >&2
fi
