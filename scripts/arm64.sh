#!/usr/bin/env bash
# Runs the binary for arm64 beside the one for amd64, under qemu-user. The test calls the emulator by its name, so
# nothing is registered with the kernel. ARM64_BINARY names a binary to test instead of this checkout's.
set -euo pipefail
cd "$(dirname "$0")/.."

[ "$(go env GOHOSTOS)/$(go env GOHOSTARCH)" = linux/amd64 ] || { echo "This needs Linux on amd64." >&2; exit 1; }
scripts/packages.sh qemu-user
if [ -z "${ARM64_BINARY:-}" ]; then
	ARM64_BINARY=bin/test/holdfast-arm64
	CGO_ENABLED=0 GOARCH=arm64 go build -trimpath -ldflags='-s -w' -o "$ARM64_BINARY" ./cmd/holdfast
fi
ARM64_BINARY=$(realpath -e "$ARM64_BINARY")
export ARM64_BINARY
go test -count=1 -v -timeout=30m -run TestArm64 ./test/e2e
