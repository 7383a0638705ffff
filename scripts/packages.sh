#!/usr/bin/env bash
# Installs those of the given Debian packages that are missing. Without root or apt-get, it only
# lists them, and the tests that need them are skipped. It does not start the services of packages
# such as etcd-server, because the tests start them. In CI, a package that stays missing is an error.
set -euo pipefail

missing=()
for package in "$@"; do
	[ "$(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null)" = installed ] || missing+=("$package")
done
[ ${#missing[@]} -gt 0 ] || exit 0
if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
	echo "Some tests need Debian packages that only root can install: apt install ${missing[*]}" >&2
	[ -z "${CI:-}" ]
	exit 0
fi

# Debian runs this file before a package starts its service. Exit code 101 forbids the start. An
# existing file is kept.
policy=/usr/sbin/policy-rc.d
if ! [ -e "$policy" ]; then
	trap 'rm -f "$policy"' EXIT
	printf '#!/bin/sh\nexit 101\n' >"$policy"
	chmod 755 "$policy"
fi
export DEBIAN_FRONTEND=noninteractive
apt-get update -qq
for i in "${!missing[@]}"; do
	if ! apt-cache show "${missing[$i]}" >/dev/null 2>&1; then
		echo "This Debian has no package ${missing[$i]}. The tests that need it say so." >&2
		[ -z "${CI:-}" ]
		unset "missing[$i]"
	fi
done
[ ${#missing[@]} = 0 ] || apt-get install -y -qq --no-install-recommends "${missing[@]}" >/dev/null
