# The shell functions under which docs_test.go runs the commands of a page. The shell has network, mount and process
# namespaces of its own, so the commands run with the addresses, ports and paths that the page shows.
# internal/testkit/manualtest/programs provides the machines, and describes the variables.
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

# on runs commands on a machine. Later commands there get the variables that they export.
on() {
	[ -e "$TOP/$1" ] || machine "$1"
	ssh "$1" ". $REPOSITORY/test/e2e/testdata/docs/harness.sh
		[ ! -e ../environment ] || . ../environment
$2
		export -p >$TOP/$1/environment"
}

# The reader presses Enter at each question.
read() { :; }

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
