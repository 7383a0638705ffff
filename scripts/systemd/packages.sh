#!/usr/bin/env bash
# The life of the package on single machines: unattended upgrades, removal, encryption, and the takeover of an
# installation by hand.
# shellcheck disable=SC2154
. scripts/systemd/machines.sh
cp "$repository/packaging/testdata/released.service" share
install='apt-get install -y ./holdfast_*.deb'
setting=HOLDFAST_LISTEN_CLIENT_URLS=http://127.0.0.1:4379
client='holdfast --endpoints=127.0.0.1:4379'

# upgrade_from takes the machine $2 from the release $1 to this build, back, and forward again.
upgrade_from() {
	local release=$1 machine=$2 signal
	cp "$work/released/$release"/dist/holdfast_*.deb "share/$release.deb"
	boot "$machine"
	must "the $release release runs with a setting" on "$machine" "apt-get install -y /mnt/$release.deb
		echo $setting >>/etc/default/holdfast; systemctl enable --now holdfast; $client put greeting hello
		pidof holdfast >pid; cp /usr/bin/holdfast earlier"
	must "the upgrade asks nothing, and restarts nothing" on "$machine" "$install; pidof holdfast | cmp - pid"
	must "it has replaced the binary" on "$machine" '! cmp /usr/bin/holdfast earlier'
	must "the new release has the setting and the data" on "$machine" "systemctl restart holdfast
		$client get greeting | grep hello"
	reach "systemctl shows its health" shows "$machine" '^Leader, healthy$'
	for signal in KILL TERM; do
		on "$machine" "pidof holdfast >pid; systemctl kill --signal=$signal holdfast"
		reach "it is started again after SIG$signal" on "$machine" "! pidof holdfast | cmp - pid && $client get greeting"
	done
	must "going back asks nothing" on "$machine" "apt-get install -y --allow-downgrades /mnt/$release.deb
		cmp /usr/bin/holdfast earlier; systemctl restart holdfast; $client get greeting | grep hello; $install"
}

upgrade_from last 1
must "the removal stops it" on 1 "apt-get remove -y holdfast; grep $setting /etc/default/holdfast; ! pidof holdfast"
must "a new installation starts nothing" on 1 "apt-get purge -y holdfast; $install; ! pidof holdfast && ! systemctl is-enabled holdfast"
must "purging has kept only the data" on 1 'systemctl start holdfast; holdfast get greeting | grep hello'
halt 1 KILL

boot 2
must "the member starts with the key that its settings offer" on 2 "$install
	sed -n 's/^# *holdfast key new/holdfast key new/p' /etc/default/holdfast | sh -e
	sed -i 's/^#HOLDFAST_ENCRYPTION_KEY/HOLDFAST_ENCRYPTION_KEY/' /etc/default/holdfast; systemctl start holdfast"
must "a value is readable only in a snapshot" on 2 "holdfast put greeting 'a secret value'; holdfast snapshot save plain.db
	grep 'a secret value' plain.db; ! grep -r 'a secret value' /var/lib/holdfast"
halt 2 KILL

boot 3
unit=/etc/systemd/system/holdfast.service
must "a member runs with a unit that was installed by hand" on 3 "dpkg-deb --extract /mnt/last.deb files; install files/usr/bin/holdfast /usr/bin
	cp /mnt/released.service $unit; mkdir /etc/holdfast; echo $setting >/etc/holdfast/holdfast.env
	systemctl daemon-reload; systemctl start holdfast; $client put greeting hello"
must "the installation says how to change over" on 3 "$install >printed; grep 'rm $unit' printed | tr -d '\r' >advice; test -s advice"
must "the package's unit has the setting and the data" on 3 "sh -e advice; $client get greeting | grep hello"
