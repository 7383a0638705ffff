#!/usr/bin/env bash
# Compares this build with etcd and a release on models of users' disks and links. It needs root and an idle machine.
# HARDWARE_PAIRS names pairs such as locks@regions, and each server is measured for HARDWARE_SECONDS (25) in each.
# HARDWARE_BUILD (this checkout) and HARDWARE_RELEASE (baseline) are each a version, a commit or the path of a binary.
# HARDWARE_ETCD is the path of another etcd than 3.7.
set -euo pipefail
cd "$(dirname "$0")/.."

binary_of() {
	if [ -f "$1" ]; then realpath -s "$1"; else scripts/released.sh "$1"; fi
}

flags=(-length "${HARDWARE_SECONDS:-25}s")
[ -z "${HARDWARE_BUILD:-}" ] || flags+=(-build "$(binary_of "$HARDWARE_BUILD")")
[ -z "${HARDWARE_RELEASE:-}" ] || flags+=(-release "$(binary_of "$HARDWARE_RELEASE")")
[ -z "${HARDWARE_ETCD:-}" ] || flags+=(-etcd "$(realpath -s "$HARDWARE_ETCD")")
read -ra pairs <<<"${HARDWARE_PAIRS:-}"

scripts/packages.sh e2fsprogs iproute2
go build -C bench -trimpath -o "$PWD/bin/hardware" ./hardware
exec bin/hardware "${flags[@]}" "${pairs[@]}"
