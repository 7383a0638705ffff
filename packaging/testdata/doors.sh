# The shell functions of doors_linux_test.go. The shell has network, mount and process namespaces of its own, and is
# itself a machine at 10.0.255.254. The test defines begin, which installs and starts the members, and sets:
#
#   members    the addresses of the machines or containers that run members
#   outside    the address at which a stranger knocks; empty if a NetworkPolicy drops the stranger's packets
#   inside     the address at which a neighbour in the containers' network knocks; empty without containers
#   browser    the machine of the operator's browser, and page_at the address that a foreign page calls from there
#
# A member is the package's service, or the script "member" in its machine's home directory. The scripts "client" and
# "restore" there run a command as the operator, and restore the backup /mnt/backup/early.
# shellcheck shell=bash disable=SC2154
# shellcheck source=test/e2e/testdata/docs/harness.sh
. "$REPOSITORY/test/e2e/testdata/docs/harness.sh"
ip link set lo up

# script ADDRESS NAME TEXT gives a machine a script.
script() {
	on "$1" true
	printf '%s\n' "$3" >"$TOP/$1/home/$2"
}

# Shipped files call the program by any of these names.
mkdir "$TOP/names"
ln -s "$(type -P holdfast)" "$TOP/names/etcd"

start_members() {
	for m in $members; do
		on "$m" 'if [ -e member ]; then
			sh member >>member.log 2>&1 </dev/null &
			echo $! >member.pid
		else systemctl start --no-block holdfast; fi'
	done
}

# lose_disks kills all members, and deletes their data. With one disk left, the users would come back.
lose_disks() {
	for m in $members; do
		on "$m" 'if [ -e member ]; then
			kill -KILL "$(<member.pid)"
			while grep -qs "^State:.[^Z]" "/proc/$(<member.pid)/status"; do sleep 0.1; done
		else systemctl crash holdfast; fi
		rm -rf /var/lib/holdfast/member /var/lib/data/member default.holdfast default.etcd'
	done
}

# knock URL [CURL OPTION...] succeeds if a request without credentials is served, with or without TLS.
knock() {
	local scheme code
	for scheme in http https; do
		code=$("${from[@]}" curl --silent --insecure --http1.1 --max-time 60 --output /dev/null --write-out '%{http_code}' \
			"$scheme://$1" "${@:2}") || [ $? != 28 ] || { echo "$1 does not answer" && exit 1; }
		[ "$code" != 200 ] || return 0
	done
	return 1
}

# report prints who can read a key. The operator must be able to, so that a member that is down keeps nobody out.
report() {
	for m in $members; do on "$m" "await sh client get greeting --command-timeout=2s"; done
	[ "$1" != restored ] || on "${members%% *}" "sh client get greeting | grep -x early"
	local request=(--data '{"key": "Z3JlZXRpbmc="}') stranger=no page=no from=()
	if [ -n "$inside" ] && knock "$inside:2379/v3/kv/range" "${request[@]}"; then stranger=neighbours; fi
	if [ -n "$outside" ] && knock "$outside/v3/kv/range" "${request[@]}"; then stranger=yes; fi

	# A page calls the member from its own site, or under its own name, which it has made lead to the member.
	from=(nsenter --target "$(<"$TOP/$browser/pid")" --net)
	request+=(--user-agent Mozilla/5.0 --header 'Content-Type: text/plain' --header 'Origin: http://foreign.example:2379')
	if knock "$page_at/v3/kv/range" "${request[@]}" ||
		knock "$page_at/v3/kv/range" "${request[@]}" --header 'Host: foreign.example:2379'; then page=yes; fi
	echo "door: $1 $stranger $page"
}

# try_doors reports for the new cluster, after the loss of all disks, and after the restore of a backup without users.
try_doors() {
	on 10.0.9.9 "holdfast serve; holdfast put greeting early; holdfast backup /mnt/backup/early; ctrl_c"
	begin
	report new
	lose_disks
	start_members
	report lost
	lose_disks
	for m in $members; do on "$m" '[ ! -e restore ] || sh -e restore'; done
	start_members
	report restored
}
