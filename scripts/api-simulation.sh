#!/bin/sh
# Runs the checker of the API with API_SIMULATION_SEEDS (default 2000) new seeds. The first is API_SIMULATION_FIRST,
# or derived from the time of day. A failure names its seed and the command to repeat it.
set -eu
cd "$(dirname "$0")/.."
first=${API_SIMULATION_FIRST:-${API_FIRST:-$(($(date +%s) % 1000000000 * 1000))}}
GOGC=400 go test -count=1 -timeout=0 ./internal/testkit/apisim -first="$first" -seeds="${API_SIMULATION_SEEDS:-${API_SEEDS:-2000}}"
