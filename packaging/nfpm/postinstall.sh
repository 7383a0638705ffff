#!/bin/sh
# Makes the user and the data directory, and says what comes next. It starts nothing.
set -e

# An earlier installation may run with DynamicUser=yes. systemd then answers for a user holdfast
# that ends with the service; with this variable it answers for lasting users only.
export SYSTEMD_NSS_DYNAMIC_BYPASS=1
getent group holdfast >/dev/null || groupadd --system holdfast
getent passwd holdfast >/dev/null ||
	useradd --system --gid holdfast --home-dir /var/lib/holdfast --no-create-home --shell /usr/sbin/nologin holdfast
if ! [ -e /var/lib/holdfast ] && ! [ -L /var/lib/holdfast ]; then
	install -d -m 0700 -o holdfast -g holdfast /var/lib/holdfast
fi

if [ "${1:-}" = configure ] && [ -z "${2:-}" ] && ! [ -e /etc/default/holdfast ] && ! [ -L /etc/default/holdfast ]; then
	install -D -m 0600 /usr/share/holdfast/default /etc/default/holdfast
fi

# A new installation compacts its history. An upgrade, or data that is there already, must not begin to discard history.
# The arguments of a first installation are "configure" without a version for dpkg, and 1 for rpm.
if { [ "$*" = 1 ] || { [ "${1:-}" = configure ] && [ -z "${2:-}" ]; }; } &&
	[ -z "$(ls -A /var/lib/holdfast/ | grep -vx lost+found)" ] && ! [ -e /etc/holdfast/holdfast.env ]; then
	cat >/etc/holdfast/holdfast.env <<-END
		# Written at the first installation. Settings in /etc/default/holdfast take precedence.
		# For kube-apiserver, which compacts by itself, and while following an etcd, set this to 0.
		HOLDFAST_AUTO_COMPACTION_RETENTION=1h
	END
fi

running=
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
	if systemctl --quiet is-active holdfast.service; then
		running=yes
	fi
fi

if [ -f /etc/systemd/system/holdfast.service ]; then
	cat <<-END
		/etc/systemd/system/holdfast.service is used instead of the unit of this package. To change over, with data and settings:
		  rm /etc/systemd/system/holdfast.service && systemctl daemon-reload && systemctl restart holdfast
	END
elif [ -n "$running" ]; then
	cat <<-END
		The member that runs goes on with the version before. In a cluster restart one member at a time:
		  systemctl restart holdfast
	END
else
	cat <<-END
		Holdfast is installed, but not started. Its settings are in /etc/default/holdfast. To start it now and with the machine:
		  systemctl enable --now holdfast
	END
fi
