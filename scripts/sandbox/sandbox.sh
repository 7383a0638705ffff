#!/usr/bin/env bash
# A sandbox has its own network, mounts, processes, host name and cgroups, and no route out. /etc, /var
# and /opt are overlays in DIR, which is also $HOME and gives the host name. /sys and the sysctls of the
# whole machine are read-only. It needs root, and can be nested.
#
#   sandbox.sh up DIR | run DIR COMMAND... | down DIR
set -euo pipefail
verb=$1 dir=$(realpath -m "$2")
shift 2

# With cgroup v2, a group that passes controllers on has no processes. So those are in its child "init",
# and a new group is made beside the caller's.
leaf=
[ ! -e /sys/fs/cgroup/cgroup.controllers ] || leaf=/init
join() { while read -r group; do echo $BASHPID >"$group$1/cgroup.procs"; done <"$dir/cgroups"; }

case $verb in
up)
	mkdir "$dir"
	while IFS=: read -r _ name path; do
		name=${name#name=}
		parent=/sys/fs/cgroup/${name:-unified}${path%/}
		if [ -n "$leaf" ]; then
			[ -z "$name" ] || continue
			parent=/sys/fs/cgroup${path%/*}
		fi
		group=$parent/sandbox-$$
		mkdir -p "$group$leaf"
		echo "$group" >>"$dir/cgroups"
		if [ "$name" = cpuset ]; then cp "$parent"/cpuset.{cpus,mems} "$group"; fi
	done </proc/self/cgroup
	(join "" && exec setsid unshare --net --mount --pid --ipc --uts --cgroup --fork --mount-proc "$0" init "$dir") \
		</dev/null >"$dir/log" 2>&1 &
	until [ -e "$dir/ready" ]; do
		kill -0 $! || { cat "$dir/log"; exit 1; }
		sleep 0.1
	done
	pgrep -P $! >"$dir/pid"
	if [ -n "$leaf" ]; then
		for pid in $(<"$group/cgroup.procs"); do echo "$pid" >"$group$leaf/cgroup.procs"; done
		for name in $(<"$group/cgroup.controllers"); do echo "+$name" >"$group/cgroup.subtree_control"; done
	fi
	;;
init)
	umount -l /sys
	mount -t sysfs -o ro sysfs /sys
	if [ -n "$leaf" ]; then
		mount -t cgroup2 cgroup2 /sys/fs/cgroup
	else
		mount -t tmpfs -o mode=755 tmpfs /sys/fs/cgroup
		while IFS=: read -r _ name _; do
			case $name in
			"") mount -m -t cgroup2 cgroup2 /sys/fs/cgroup/unified ;;
			name=*) mount -m -t cgroup -o "none,$name" cgroup "/sys/fs/cgroup/${name#name=}" ;;
			*) mount -m -t cgroup -o "$name" cgroup "/sys/fs/cgroup/$name" ;;
			esac
		done </proc/self/cgroup
	fi
	for top in etc var opt; do
		[ ! -e /run/sandbox ] || umount -l /$top # the kernel stacks at most two overlays
		mkdir -p "$dir"/{upper,scratch}/$top
		mount -t overlay -o "lowerdir=/$top,upperdir=$dir/upper/$top,workdir=$dir/scratch/$top" overlay /$top
	done
	mount -t tmpfs -o mode=755 tmpfs /run
	touch /run/sandbox
	for top in kernel vm fs; do mount --bind -o ro /proc/sys/$top /proc/sys/$top; done
	mount --make-rshared /
	hostname "${dir##*/}"
	rm -f /etc/resolv.conf /etc/hosts
	echo "nameserver 127.0.0.1" >/etc/resolv.conf
	echo "127.0.0.1 localhost ${dir##*/}" >/etc/hosts
	ip link set lo up
	sleep infinity &
	: >"$dir/ready"
	wait # and reap orphans
	;;
run)
	join "$leaf"
	exec nsenter -t "$(<"$dir/pid")" -n -m -p -i -u -C env -i -C "$PWD" PATH="$PATH" HOME="$dir" "$@"
	;;
down) # The end of process 1 ends all others, and the mounts with them.
	[ -e "$dir/cgroups" ] || exit 0
	if [ -e "$dir/pid" ] && grep -qxf "$dir/pid" "$(head -1 "$dir/cgroups")$leaf/cgroup.procs"; then
		kill -KILL "$(<"$dir/pid")"
	fi
	while read -r group; do
		until [ ! -d "$group" ] || find "$group" -depth -type d -delete 2>/dev/null; do
			[ $SECONDS -lt 120 ] || { echo "$group still has processes." >&2; exit 1; }
			sleep 0.2
		done
	done <"$dir/cgroups"
	rm -rf --one-file-system "$dir"
	;;
esac
