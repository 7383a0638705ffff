# The shell functions under which docs_test.go runs the commands of a page. The shell has network, mount and process
# namespaces of its own, so the commands run with the addresses, ports and paths that the page shows.
# TOP is the directory of the test, and REPOSITORY the root of the repository.
# shellcheck shell=bash
set -eu

# await runs a command until it succeeds. The test's timeout ends it.
await() {
	local out
	until out=$("$@" 2>&1); do
		echo "$*: $out" >"$TOP/awaited.log"
		sleep 0.2
	done
}

# start runs a server in the background, until it logs that it serves clients.
start() {
	local log
	log=$(mktemp -p . server-XXXX.log)
	"$@" >"$log" 2>&1 &
	echo $! >>servers
	until grep -q 'ready to serve' "$log"; do
		kill -0 $!
		sleep 0.1
	done
}

# stop ends the process with the given id, which another shell may have started.
stop() {
	kill -TERM "$1"
	while grep -qs '^State:.[^Z]' "/proc/$1/status"; do sleep 0.1; done
}

# ctrl_c ends the server that was started last.
ctrl_c() {
	stop "$(tail -n 1 servers)"
	sed -i '$d' servers
}

# A reader starts a server in a terminal of its own. A busy machine makes status warn of slow disks, which is no failure.
holdfast() {
	case $1 in
	serve) start "$(type -P holdfast)" "$@" ;;
	status) command holdfast "$@" || [ $? = 1 ] ;;
	*) command holdfast "$@" ;;
	esac
}

# healthy succeeds if holdfast status has at most warnings, and shows three voters.
healthy() {
	local out
	out=$(holdfast status "$@") && grep 'All 3 voting members' <<<"$out"
}

# machine makes a machine with the given address, and with its own /etc and /var/lib. All machines share /mnt.
machine() {
	local dir=$TOP/$1 link=link${1//./}
	if ! ip link show lan >/dev/null 2>&1; then
		ip link add name lan up type bridge
		mount -t tmpfs none /mnt
		mkdir /mnt/archive /mnt/backup
	fi
	mkdir -p "$dir/etc/"{default,cron.d} "$dir/lib" "$dir/home"
	cp -r /etc/{hosts,nsswitch.conf,alternatives} "$dir/etc"
	# The namespace has one user, so the service's user is another name for root.
	printf '%s:x:0:0::/:/bin/sh\n' root holdfast >"$dir/etc/passwd"
	: >"$dir/environment"
	unshare --net --mount sh -c "mount --bind $dir/etc /etc && mount --bind $dir/lib /var/lib && echo \$\$ >$dir/pid && exec sleep infinity" >/dev/null 2>&1 &
	await test -s "$dir/pid"
	ip link add name "$link" up master lan type veth peer name eth0 netns $!
	nsenter --target $! --net sh -c "ip link set lo up && ip link set eth0 up && ip address add $1/16 dev eth0"
}

# on runs commands on a machine. Later commands there get the variables that they export.
on() {
	local dir=$TOP/$1
	[ -d "$dir" ] || machine "$1"
	nsenter --target "$(cat "$dir/pid")" --net --mount bash -c ". $REPOSITORY/test/e2e/testdata/docs/harness.sh
		. $dir/environment; cd $dir/home; export HOME=$dir/home
$2
		export -p >$dir/environment"
}

# The following functions stand in for a machine's programs. The tests in packaging run the real package and unit.

apt() {
	mkdir -p /etc/holdfast /var/lib/holdfast
	echo HOLDFAST_AUTO_COMPACTION_RETENTION=1h >/etc/holdfast/holdfast.env
}

systemctl() {
	case $1 in stop | restart) stop "$(cat service.pid)" ;; esac
	case $1 in enable | start | restart) ;; *) return ;; esac
	: >service.log
	# shellcheck disable=SC2046
	env $(sed -n 's/^Environment=//p' "$REPOSITORY/packaging/holdfast.service") $(grep -h ^HOLDFAST_ /etc/holdfast/holdfast.env /etc/default/holdfast) \
		holdfast serve >>service.log 2>&1 &
	echo $! >service.pid
	[[ $* == *--no-block* ]] || await grep -q 'ready to serve' service.log
}

scp() { cp -p "$1" "$TOP/${2%%:*}${2#*:}"; }

runuser() { "${@:4}"; }

# own_certificates makes ca.crt, and member.crt with member.key for the given address.
own_certificates() {
	local key=(-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -config /dev/null)
	openssl req -x509 "${key[@]}" -subj /CN=authority -addext basicConstraints=critical,CA:TRUE -keyout ca.key -out ca.crt
	openssl req -x509 "${key[@]}" -subj /CN=member -addext "subjectAltName=IP:$1" -CA ca.crt -CAkey ca.key -keyout member.key -out member.crt
}

# old_etcd starts the etcd that docs/migration.md begins with: it has TLS, passwords and a key.
old_etcd() {
	local url=https://10.0.1.1:2379 command
	own_certificates 10.0.1.1
	start etcd --listen-client-urls=$url --advertise-client-urls=$url --cert-file=member.crt --key-file=member.key --bcrypt-cost=4
	for command in "put /app/greeting hello" "role add app" "role grant-permission app readwrite /app/ --prefix" \
		"user add app:apple" "user grant-role app app" "user add root:secret" "user grant-role root root" "auth enable"; do
		# shellcheck disable=SC2086
		holdfast $command --endpoints=$url --cacert=ca.crt
	done
	cp ca.crt /mnt/etcd-ca.crt
}

# etcd_files puts the two files on a machine that docs/migration.md asks for.
etcd_files() {
	cp /mnt/etcd-ca.crt /etc/holdfast
	echo secret >/etc/holdfast/etcd-password
}

# app_writes checks that a client of the old etcd writes a value at the new cluster with its password, and reads it at an address.
app_writes() {
	cat ca.crt /etc/holdfast/etcd-ca.crt >both.crt
	local client=(env -i "$(type -P holdfast)") flags=(--cacert=both.crt --user=app:apple --dial-timeout=1m --command-timeout=1m)
	"${client[@]}" put /app/greeting "$1" --endpoints=https://10.0.0.2:2379 "${flags[@]}"
	"${client[@]}" get /app/greeting --endpoints="https://$2:2379" "${flags[@]}" | grep -x "$1"
}
