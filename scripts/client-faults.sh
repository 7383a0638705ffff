#!/usr/bin/env bash
# Runs client libraries under each fault, on this build, on etcd and on the release CLIENT_FAULTS_RELEASE (last).
# CLIENT_FAULTS_SCENES is a regular expression, to run only some scenes. It needs root.
set -euo pipefail
cd "$(dirname "$0")/.."

scripts/clients.sh
scripts/kubernetes.sh
release=$(scripts/released.sh "${CLIENT_FAULTS_RELEASE:-${MATRIX_RELEASE:-last}}")
go run -C bench . matrix -release "$release" -scenes "${CLIENT_FAULTS_SCENES:-${MATRIX_SCENES:-}}"
