#!/bin/sh
# Runs the simulator with new seeds for SIMULATION_MINUTES (default 10), SIMULATION_SEEDS (default 100) at a time. The
# first seed is SIMULATION_FIRST, or derived from the time of day. The script stops at the first failure, which names
# the seed and the command to repeat it. Then it searches all orders of starts and faults for as many minutes.
set -eu
cd "$(dirname "$0")/.."
minutes=${SIMULATION_MINUTES:-${SIM_MINUTES:-10}}
seeds=${SIMULATION_SEEDS:-${SIM_SEEDS:-100}}
first=${SIMULATION_FIRST:-${SIM_FIRST:-$(($(date +%s) % 1000000000 * 1000))}}
end=$(($(date +%s) + minutes * 60))
binary=$(mktemp -d)
trap 'rm -rf "$binary"' EXIT INT TERM
go test -c -o "$binary/sim.test" ./internal/testkit/sim
ran=0
while [ "$(date +%s)" -lt "$end" ]; do
	(cd internal/testkit/sim && "$binary/sim.test" -test.run='^TestSeeds$' -test.timeout=0 -first="$first" -seeds="$seeds")
	first=$((first + seeds))
	ran=$((ran + seeds))
	echo "$ran seeds, the next is $first"
done
go test -count=1 -timeout=0 -v -run '^TestLongSearch$' ./internal/testkit/search -minutes="$minutes"
