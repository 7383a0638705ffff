#!/usr/bin/env bash
# Tests the archive with a real S3 server, versitygw, which is a dependency of the module
# test/s3.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/commands.sh

tmp=$(mktemp -d)
store=
trap '[ -z "$store" ] || kill "$store"; rm -rf "$tmp"' EXIT
server=$(scripts/program.sh test/s3 github.com/versity/versitygw/cmd/versitygw)
mkdir -p "$tmp/data/bucket"

export AWS_ACCESS_KEY_ID=test AWS_SECRET_ACCESS_KEY=test-secret AWS_EC2_METADATA_DISABLED=true
port=$(python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])')
ROOT_ACCESS_KEY=test ROOT_SECRET_KEY=test-secret "$server" --port "127.0.0.1:$port" posix "$tmp/data" >"$tmp/log" 2>&1 &
store=$!
until (exec 3<>"/dev/tcp/127.0.0.1/$port") 2>/dev/null; do
	kill -0 "$store" || { cat "$tmp/log"; exit 1; }
	sleep 0.1
done
HOLDFAST_S3="s3://bucket/tests?region=us-east-1&endpoint=http://127.0.0.1:$port" go_test_alone -v -run TestBuckets ./internal/feature/recovery/objstore
HOLDFAST_S3_SERVER=$server go_test_alone -v -run TestArchiveInBucket ./test/e2e
