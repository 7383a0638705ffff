#!/bin/sh
# Says where the data is: neither removing nor purging the package deletes it. The user that owns it
# stays too. dpkg calls it with what has happened, rpm with how many versions stay.
set -e
if [ "$1" = purge ]; then
	rm -f /etc/default/holdfast
fi
case $1 in
remove | purge | 0)
	if [ -d /run/systemd/system ]; then
		systemctl daemon-reload
	fi
	if [ -n "$(ls -A /var/lib/holdfast/ 2>/dev/null)" ]; then
		echo "The data of Holdfast stays in /var/lib/holdfast. A later installation goes on with it."
	fi
	;;
esac
