#!/usr/bin/env bash
# Repeats the tests of power cuts and failing disks DISK_FAULTS_COUNT times (default 20), each time with other random
# seeds. It takes every byte, seed and moment of a crash where the ordinary tests take samples.
set -euo pipefail
cd "$(dirname "$0")/.."

scripts/packages.sh e2fsprogs xfsprogs btrfs-progs
export HOLDFAST_EVERY_BYTE=1 HOLDFAST_POWER_CUTS=2000 HOLDFAST_FAILURES=500 HOLDFAST_DAMAGE=50 HOLDFAST_ALL_ENCRYPTED=1
export HOLDFAST_WRITE_BACKS=40
tests='Crash|PowerCut|Fail|Damage|Flip|Torn|Corrupt|Full|Missing|Witness|Adopted|Stall|Encrypted|SameState|AgreesWithModel'
packages=$(scripts/packages-with-tests.sh "$tests")
# These fill real file systems. Each run has fourteen clusters, so they are repeated less often.
volumes='^TestFullDisk(StopsNoMember|AfterOthersTookIt|OfASmallerMember)Integration$'
code=0
HOLDFAST_ALL_FULL_DISKS=1 go test -count "${DISK_FAULTS_VOLUMES:-2}" -timeout "${DISK_FAULTS_TIMEOUT:-2h}" \
	-run "$volumes" ./test/e2e || code=$?
# shellcheck disable=SC2086 # packages is a list
go test -count "${DISK_FAULTS_COUNT:-${CRASH_COUNT:-20}}" -timeout "${DISK_FAULTS_TIMEOUT:-${CRASH_TIMEOUT:-2h}}" \
	-run "$tests" -skip "$volumes" $packages
exit "$code"
