#!/usr/bin/env bash
# Follows the manual on three machines: installation, archive, restarts, a lost disk, a dead machine and restores.
# shellcheck disable=SC2154
. scripts/systemd/machines.sh
machines=(1 2 3)
healthy() { reach "all members are up" says '^(HEALTHY|WARNING).*All 3 voting' on 1 'holdfast status'; } # their shared disk may be slow

# follow runs blocks of the manual on the machines that their first lines name, and checks their "# says:".
follow() {
	local block i where text
	for block; do
		where=("${machines[@]}")
		if [[ $(head -1 "block-$block") =~ 10\.0\.0\.(.) ]]; then where=("${BASH_REMATCH[1]}"); fi
		for i in "${where[@]}"; do
			must "on $i: $(sed -n 2p "block-$block")" on "$i" "$(<"block-$block")"
			while read -r text; do
				grep -qF "$text" said || { note "It does not say: $text"; cat said; exit 1; }
			done < <(sed -n 's/.*# says: //p' "block-$block")
		done
	done
}

# paste runs a procedure's block on the first machine. $2 corrects its variables, and Enter answers its question.
paste() { must "$1" on 1 "read() { :; }; $(sed "1a ${2:-}" block-1)"; }

# under_load runs a function while a client writes, and prints its longest pause. No acknowledged write may be lost.
under_load() {
	: >ledger.log
	ledger -cacert=m1/root/ca.crt -cert=m1/root/app.crt -key=m1/root/app.key https://10.0.0.{1..4}:2379 &>>ledger.log &
	local client=$!
	reach "a client writes" grep writing ledger.log
	"$1"
	healthy
	kill $client
	wait $client || { cat ledger.log; exit 1; }
	note "PAUSE in ${1//_/ }: $(tail -n 1 ledger.log)"
}

for i in 1 2 3; do boot $i; done
blocks install.md "Three machines"
follow 1 2
machines=(1)
follow 3
halt 1 RTMIN+4
boot 1
reach "the boot has not waited for the member, which says what it waits for" shows 1 '^Starting: .*10\.0\.0\.2'
machines=(2 3)
follow 3
machines=(1 2 3)
healthy
follow 4 5 6 7
for i in 1 2 3; do reach "systemctl shows the health of member $i" shows $i '^(Leader|Follower), healthy$'; done

switching_the_archive_on() {
	blocks backup.md "Switch the archive on"
	paste "the archive is switched on"
	reach "the archive has a base backup" on 1 'holdfast archive verify /mnt/archive'
	follow 2
}
under_load switching_the_archive_on

a_rolling_upgrade() {
	blocks upgrade.md Upgrade
	mv block-2 block-1
	paste "the members are upgraded"
}
under_load a_rolling_upgrade

reboots() {
	for i in 1 2 3; do
		on $i 'systemctl show holdfast --property=MainPID --value >pid'
		halt $i RTMIN+4
		boot $i
		must "the shutdown has stopped the member cleanly" says '"msg":"stopped"' on $i "journalctl -b -1 _PID=\$(cat pid)"
		healthy
	done
}
under_load reboots

replacing_a_disk() {
	blocks cluster.md "Replace a lost disk"
	paste "the disk is replaced"
}
under_load replacing_a_disk

# The operator forgets the drop-in for the archive at first.
replacing_a_machine() {
	halt 3 KILL
	boot 4
	machines=(1 2 4)
	must "machine 4 has the package, the secret and the settings" on 4 'apt-get install ./holdfast_*.deb
		scp -p 10.0.0.1:/etc/holdfast/secret /etc/holdfast; chown holdfast /etc/holdfast/secret; scp 10.0.0.1:/etc/default/holdfast /etc/default'
	for i in 1 2 4; do
		must "member $i has the new list" on $i 'sed -i s/10.0.0.3/10.0.0.4/ /etc/default/holdfast; systemctl restart holdfast'
		reach "the cluster has quorum" on $i 'holdfast get greeting'
		[ $i != 2 ] || reach "status does not advise to start the old member" says 'no longer in the peer list' on 1 'holdfast status'
	done
	reach "the doctor finds the missing drop-in" says '10.0.0.4.* cannot use the archive' on 1 'holdfast doctor'
	must "member 4 does not lead" shows 4 ^Follower
	must "it has the drop-in" on 4 'scp -r 10.0.0.1:/etc/systemd/system/holdfast.service.d /etc/systemd/system
		systemctl daemon-reload; systemctl restart holdfast'
	reach "all members can use the archive" on 1 'holdfast archive'
}
under_load replacing_a_machine

boot 5
must "a drill restores the backup" on 5 'apt-get install ./holdfast_*.deb; holdfast restore /mnt/backup --data-dir=drill.holdfast'
on 5 "systemd-run -q --same-dir $(sed -n 's/^Start it with: //p' said)"
reach "the printed command serves it" says hello on 5 'holdfast get greeting'
halt 5 KILL

count() { on 1 'holdfast get --prefix "" --keys-only' | wc -l; }
keys=$(count) TIME=$(date -Is -d '4 seconds')
reach "the time of the restore has passed" sh -c "[ \$(date +%s) -gt $(date +%s -d '6 seconds') ]"
must "a key is deleted by mistake" on 1 'holdfast del greeting; holdfast put later yes'
reach "the archive has that" says yes on 1 'holdfast get later --from=/mnt/archive'
for i in 2 4; do on $i 'systemctl stop holdfast'; done
reach "systemctl shows the lost quorum" shows 1 unhealthy
reach "the journal has it as a warning" says '^\{"level":"warn".*unhealthy' on 1 'journalctl -u holdfast -p warning -o cat'
must "and no other levels" fails says '"level":"info"' on 1 'journalctl -u holdfast -p warning -o cat'
blocks backup.md "Restore to a time"
paste "the time is restored" "MEMBERS='10.0.0.1 10.0.0.2 10.0.0.4' RESTORE='restore /mnt/archive --at=$TIME'"
healthy
must "the deleted key is back" says hello on 1 'holdfast get greeting'
must "the restored cluster has all keys" test "$(count)" = "$keys"
