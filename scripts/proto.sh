#!/usr/bin/env bash
# Generates the Go code of internal/holdfastpb. It needs protoc (Debian's protobuf-compiler).
set -euo pipefail
cd "$(dirname "$0")/.."
tools=$(mktemp -d)
trap 'rm -rf "$tools"' EXIT
GOBIN=$tools go install google.golang.org/protobuf/cmd/protoc-gen-go
GOBIN=$tools go install google.golang.org/grpc/cmd/protoc-gen-go-grpc@v1.5.1
PATH=$tools:$PATH protoc --go_out=. --go_opt=module=holdfast --go-grpc_out=. --go-grpc_opt=module=holdfast internal/holdfastpb/*.proto
scripts/proto-aliases.sh >holdfastpb/aliases.go
