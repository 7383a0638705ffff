#!/usr/bin/env bash
# Installs the packages on machines with a real systemd, and follows the manual there. It needs root and Debian 12.
# The arguments are scenarios of scripts/systemd; the default is all. The machines' system is kept in bin/debian.
set -euo pipefail
cd "$(dirname "$0")/.."
[ $# -gt 0 ] || set -- packages cluster

scripts/packages.sh debootstrap systemd-container openssh-client
. scripts/sandbox/outside.sh
if [ ! -d bin/debian ]; then
	# shellcheck disable=SC2016 # apt's own variable
	mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Codename: bookworm' 'Origin: Debian' | sed -n 1p)
	unshare --mount --pid --fork debootstrap --variant=minbase \
		--include=systemd,systemd-sysv,dbus,cron,curl,iproute2,procps,openssh-server bookworm "$work/debian" "$mirror" >/dev/null
	rm -f "$work"/debian/var/cache/apt/archives/*.deb
	truncate -s 0 "$work"/debian/etc/{machine-id,resolv.conf,apt/sources.list}
	mkdir -p bin
	mv "$work/debian" bin/
fi
if [[ $* == *packages* ]]; then
	# Release 0.2.0 has another /etc/default/holdfast. No earlier build had a version that sorts higher than this one.
	released 0.2.0 "${HOLDFAST_RELEASED:-}"
	package_released 0.2.0 0.3.0+ffffffffffff
	released last
	package_released last
fi
for name; do scenario "scripts/systemd/$name.sh"; done
conclude
