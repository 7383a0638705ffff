package client

import (
	"fmt"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/testkit/servertest"
)

// The commands that del and undelete print bring the keys back. A prefix without --at undoes only the last deletion.
func TestPrintedUndeleteCommands(t *testing.T) {
	endpoint := "--endpoints=" + servertest.Start(t).Endpoint()
	t.Setenv("NO_COLOR", "1")
	run := func(code int, says string, args ...string) (rest []string) {
		t.Helper()
		s := atTerminal(t, 400, "", args...)
		_, after, found := strings.Cut(s.text, says)
		if s.code != code || !found {
			t.Fatalf("%q ends with %d and shows %q, want %q", args, s.code, s.text, says)
		}
		line, _, _ := strings.Cut(after, "\n")
		return strings.Fields(line)
	}
	for _, key := range []string{"/a/old", "/a/name", "/a/u/1", "/a/u/2"} {
		run(0, "OK", "put", key, "v", endpoint)
	}
	run(128, "needs --at", "undelete", "--prefix", "/a/", "--from=archive", endpoint)
	run(1, "no deletion under", "undelete", "--prefix", "/a/", endpoint)
	if r := servertest.Run(t, "", "del", "--prefix", "/a/old", endpoint); r.Stdout+r.Stderr != "1\n" {
		t.Errorf("a script gets %+v", r)
	}
	del := func() []string { return run(0, "To take it back: holdfast", "del", "--prefix", "/a/u/", endpoint) }
	const restored = "Keys written or deleted: 2."
	run(0, restored, append(del(), "--yes")...)

	del()
	run(0, restored, "undelete", "--prefix", "/a/", "--yes", endpoint)
	run(0, "nothing to write", "undelete", "--prefix", "/a/", "--yes", endpoint)

	del()
	run(0, restored, append(run(0, "from there: holdfast", "undelete", "--prefix", "/a/", "--at=0s", endpoint), "--yes")...)

	// An alarm interrupts the write. The advice has the revision instead of the time.
	at := "--at=" + time.Now().Format(time.RFC3339Nano)
	for began := time.Now().Unix(); time.Now().Unix() == began; { // a member knows one revision for each second
		run(0, "v", "get", "/a/name", endpoint)
	}
	del()
	c, err := clientv3.NewFromURL(strings.TrimPrefix(endpoint, "--endpoints="))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := pb.NewMaintenanceClient(c.ActiveConnection()).Alarm(t.Context(), &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 1, Alarm: pb.AlarmType_NOSPACE}); err != nil {
		t.Fatal(err)
	}
	rest := run(1, "To write the rest: holdfast", "undelete", "--prefix", "/a/", at, "--yes", endpoint)
	if !strings.Contains(fmt.Sprint(rest), "--at=12 ") {
		t.Errorf("the advice is %q", rest)
	}
	run(0, "", "alarm", "disarm", endpoint)
	run(0, restored, rest...)
}
