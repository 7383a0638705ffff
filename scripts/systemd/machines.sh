# Machines 10.0.0.N that boot Debian with systemd. They share /mnt, and root can use ssh between them.
# shellcheck shell=bash disable=SC2154
. scripts/sandbox/inside.sh
mkdir -p share/{backup,archive} ssh
ssh-keygen -q -t ed25519 -N '' -f ssh/id_ed25519
cp ssh/id_ed25519.pub ssh/authorized_keys
echo "StrictHostKeyChecking accept-new" >ssh/config
trap '[ $? = 0 ] || for pid in m?.pid; do on "${pid:1:1}" "journalctl -u holdfast -n 12" | cut -c-400 || true; done' EXIT

init() { pgrep -x -P "$(<"m$1.pid")" systemd; }
on() { nsenter -t "$(init "$1")" -a env -i -C /root HOME=/root PATH=/usr/sbin:/usr/bin bash -ec "$2" </dev/null; }

# boot starts a machine. Its disk stays for the next boot.
boot() {
	local disk=$HOME/m$1
	if [ ! -d "$disk" ]; then
		mkdir "$disk"{,.upper,.scratch}
		mount -t overlay -o "lowerdir=$repository/bin/debian,upperdir=$disk.upper,workdir=$disk.scratch" overlay "$disk"
		cp -rT ssh "$disk/root/.ssh"
		cp "$work"/dist/holdfast_*.deb "$disk/root"
		echo "m$1" >"$disk/etc/hostname"
		echo "127.0.0.1 localhost m$1" >"$disk/etc/hosts"
		printf '[Match]\nName=host0\n[Network]\nAddress=10.0.0.%s/24\nLinkLocalAddressing=no\n' "$1" >"$disk/etc/systemd/network/10-host0.network"
		systemctl -q --root="$disk" enable systemd-networkd
	fi
	ip link delete "vb-m$1" 2>/dev/null || true
	(
		for root in /sys/fs/cgroup{,/systemd,/unified,/pids,/memory,/devices,/cpu,/cpuacct,/blkio}; do
			[ -e "$root/cgroup.procs" ] || continue
			mkdir "$root/m$1-$BASHPID"
			echo $BASHPID >"$root/m$1-$BASHPID/cgroup.procs"
		done
		exec setsid systemd-nspawn --boot -D "$disk" --register=no --keep-unit --network-bridge=hosts --bind="$HOME/share:/mnt" \
			--resolv-conf=off --link-journal=no --console=read-only
	) </dev/null &>>"m$1.log" &
	echo $! >"m$1.pid"
	reach "machine $1 has reached multi-user.target" on "$1" 'systemctl is-active multi-user.target'
}

# halt ends a machine by a signal to its systemd: RTMIN+4 shuts it down, and KILL ends all its processes at once.
halt() {
	kill -s "$2" "$(init "$1")"
	wait "$(<"m$1.pid")" || true
	rm "m$1.pid"
}

shows() { says "$2" on "$1" 'systemctl show holdfast --property=StatusText --value'; }
