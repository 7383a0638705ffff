#!/usr/bin/env bash
# Runs this build under load and faults for ENDURANCE_MINUTES (30), at ENDURANCE_MEGABYTES (8) a second, and draws
# bin/endurance.svg. ENDURANCE_WITH lists what runs for as long after it: "etcd", and either "baseline" (the release
# with which the gate compares) or "previous" (the last release). ENDURANCE_SEED repeats the faults of an earlier run.
# It needs root.
set -euo pipefail
cd "$(dirname "$0")/.."

flags=(-lasting "${ENDURANCE_MINUTES:-30}m" -megabytes "${ENDURANCE_MEGABYTES:-8}" -chart "$PWD/bin/endurance.svg")
[ -z "${ENDURANCE_SEED:-}" ] || flags+=(-seed "$ENDURANCE_SEED")
for other in ${ENDURANCE_WITH:-}; do
	case $other in
	etcd) flags+=(-etcd) ;;
	baseline | previous)
		[ -z "${binary:-}" ] || { echo "ENDURANCE_WITH may list only one release." >&2; exit 2; }
		binary=$(scripts/released.sh "${other/previous/last}")
		flags+=(-previous "$binary")
		;;
	*)
		echo "ENDURANCE_WITH may list baseline, previous and etcd, but not $other." >&2
		exit 2
		;;
	esac
done
scripts/packages.sh iproute2 nftables
mkdir -p bin
go run -C bench -trimpath . endurance "${flags[@]}"
