#!/usr/bin/env bash
# Prints the path of somebody else's Go program. It builds the program unless the cache has that version.
#
#   program.sh MODULE PACKAGE   MODULE is the folder whose go.mod has the version, such as test/s3
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/environment.sh
module=${1:?name the folder of a module} package=${2:?name a package}

name=$(basename "${package%/v[0-9]}")
version=$(go list -C "$module" -find -f '{{.Module.Version}}' "$package")
program=$cache/$name-$version/$name
if ! [ -x "$program" ]; then
	echo "Building $package $version, which can take minutes." >&2
	# The rename keeps an interrupted build out of the cache.
	GOGC=400 go build -C "$module" -ldflags='-s -w' -o "$program.$$" "$package"
	mv "$program.$$" "$program"
fi
echo "$program"
