#!/usr/bin/env bash
# Lets releases of scripts/released.sh make the fixtures that test/stored lacks, and tests this build with them.
#
#   freeze.sh RELEASE...
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/environment.sh

: "${1:?name a release}"
for release; do
	commit=$(scripts/released.sh --commit "$release")
	version=$(sed -n "s/^\t'${commit:0:7}[0-9a-f]* \([0-9.]*\)'.*/\1/p" scripts/released.sh)
	binary=$(scripts/released.sh "$commit")
	go test -count=1 -run TestFilesOfEveryRelease ./test/stored -args -release="$binary" \
		-freeze="${version:?add the release to scripts/released.sh first}-${commit:0:7}"
done
