#!/usr/bin/env bash
# Lists the packages for the race detector. They are found by their code, so that a new one cannot be
# forgotten: all that start goroutines, and all that guard state with package sync. Helpers for tests
# are left out, except the public one.
set -euo pipefail
cd "$(dirname "$0")/.."

go list -f '{{.ImportPath}} {{join .GoFiles " "}}' ./... | while read -r package files; do
	case $package in
	holdfast/holdfasttest) ;;
	*test | */examples/* | */internal/testkit/sim | */internal/testkit/lint) continue ;;
	esac
	# shellcheck disable=SC2086 # files is a list
	if (cd ".${package#holdfast}" && grep -qE '^\s*go [[:alpha:](]|\.Go\(|AfterFunc\(|"sync(/atomic)?"' /dev/null $files); then
		echo "$package"
	fi
done
