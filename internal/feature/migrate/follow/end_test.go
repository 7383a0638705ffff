package follow

import (
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/state/command"
	"holdfast/internal/testkit/servertest"
)

// After "follow reopen" the source has the current keys, so "follow end" must not advise to stop it.
func TestEndAfterReopeningIntegration(t *testing.T) {
	t.Parallel()
	source := servertest.Start(t)
	replaced := servertest.Start(t, "--follow="+source.Endpoint(), "--follow-front=false")
	at := "--endpoints=" + replaced.Endpoint()
	if r := servertest.Run(t, "", "follow", "cutover", "--max-hold=30s", at); r.Code != 0 {
		t.Fatalf("%+v", r)
	}
	fence := &pb.AlarmRequest{
		Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_CORRUPT, MemberID: command.ReopenedFence,
	}
	maintenance := pb.NewMaintenanceClient(servertest.Client(t, replaced.Endpoint()).ActiveConnection())
	if _, err := maintenance.Alarm(servertest.Within(t), fence); err != nil {
		t.Fatal(err)
	}

	r := servertest.Run(t, "", "follow", "end", at)
	if r.Code == 0 || r.Stdout != "" || !strings.Contains(r.Stderr, errReopened.Error()+": it has the current keys") {
		t.Errorf("%+v", r)
	}
}

// A source that does not answer may have been reopened, so the advice must be right in both cases.
func TestEndWithoutTheSourceIntegration(t *testing.T) {
	t.Parallel()
	source := servertest.Start(t)
	successor := servertest.Start(t, "--follow="+source.Endpoint(), "--follow-front=false")
	at := "--endpoints=" + successor.Endpoint()
	if r := servertest.Run(t, "", "follow", "cutover", "--max-hold=30s", at); r.Code != 0 {
		t.Fatalf("%+v", r)
	}
	source.Kill()

	r := servertest.Run(t, "", "follow", "end", "--command-timeout=30s", at)
	for _, advice := range []string{"it does not answer", "is stopped for good", "since the last cut-over"} {
		if r.Code != 0 || !strings.Contains(r.Stdout, advice) {
			t.Errorf("want %q: %+v", advice, r)
		}
	}
}
