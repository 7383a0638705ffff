# TestRemedyStartServerIntegration runs this script in namespaces whose processes end with the script.
set -eux
ip link set lo up
mount -t tmpfs none /etc/default
at_terminal() { script -qfec "$holdfast $*" /dev/null; }
hint='"holdfast serve"'

status=$("$holdfast" status --user=ann:secret) || [[ $? == 3 ]]
[[ $status == *"1. Only if"*"$remedy"*$hint*"Next: holdfast status"* && $status != *REPLACED* ]]
[[ $(at_terminal ls) == "No server listens"*$hint*Error* ]]
[[ $(at_terminal get k --user=ann:secret --dial-timeout=100ms) == *$hint*Error* ]]

# A user who has named a cluster needs no new server, and a pipe gets no hint.
"$holdfast" context save local --endpoints=127.0.0.1:2379
[[ $("$holdfast" status --context=local) == *REPLACED* ]]
[[ $(ETCDCTL_ENDPOINTS=127.0.0.1:2379 "$holdfast" status) == *REPLACED* ]]
[[ $(at_terminal ls --endpoints=127.0.0.1:2379) != *$hint* ]]
[[ $("$holdfast" get k --command-timeout=100ms 2>&1) != *$hint* ]]

# On an installed machine, an empty store must not take the port of the stopped member.
touch /etc/default/holdfast
status=$("$holdfast" status) || [[ $? == 3 ]]
[[ $status == *"start that one"* && $status != *"holdfast serve"* ]]
[[ $(at_terminal ls) == *'"systemctl status holdfast"'* ]]
rm /etc/default/holdfast

# The hint comes while the command waits, and the command succeeds once there is a server.
at_terminal get k --command-timeout=1m > screen &
waiting=$!
until grep -qs "$hint" screen; do sleep 0.1; done
printed=$(grep -o '"holdfast [^"]*"' screen | sed -n '1s/"holdfast \(.*\)"/\1/p')
"$holdfast" $printed 2> log &
wait $waiting
