#!/usr/bin/env bash
# Follows the manual's recipes for kubeadm under real kubelets, on one node and on three. It needs root.
# KUBEADM_PROGRAMS names a directory with other programs of Kubernetes, and KUBEADM_ETCD an etcd that is built
# already.
set -euo pipefail
cd "$(dirname "$0")/.."

export KUBERNETES=${KUBEADM_PROGRAMS:-${KUBERNETES:-}}
export ETCD_BINARY=${KUBEADM_ETCD:-${ETCD_BINARY:-}}
scripts/kubelet.sh stacked follow-1 follow-3
