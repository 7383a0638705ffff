package daemon_test

import (
	"context"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/testkit/membertest"
)

// A lost quorum is one line with its length and its cause, and blames no client. One member that is cut off is none.
func TestOutageIsOneLine(t *testing.T) {
	const down = `^the cluster was down without a quorum for 5\d s, because `
	for name, scene := range map[string]struct {
		hit  func(c *membertest.Cluster, m *membertest.Member)
		want string
	}{
		"two stop": {func(_ *membertest.Cluster, m *membertest.Member) { m.Stop() },
			down + `m\d was stopped, and m\d was stopped\n$`},
		"two are cut off": {(*membertest.Cluster).Isolate, down + `its members did not reach each other\n$`},
		"one is cut off": {func(c *membertest.Cluster, m *membertest.Member) { c.Isolate(c.Members[0]) },
			`m1 became unhealthy: .*; that ended after 5\d s`},
	} {
		if leftOut(name, "two stop") {
			continue
		}
		membertest.RunVirtual(t, name, func(t *testing.T) {
			c := membertest.StartCluster(t, 3, defaultTimeouts...)
			client := c.Client(c.Members[0])
			time.Sleep(time.Minute)
			since := time.Now().Add(-20 * time.Second).UnixMilli()
			for _, m := range c.Members[1:] {
				scene.hit(c, m)
			}
			victim, cancel := context.WithTimeout(t.Context(), 53*time.Second)
			defer cancel()
			_, _ = client.Get(victim, "victim")
			<-victim.Done()
			if c.Net.HealAll(); c.Members[1].Member == nil {
				c.Start(c.Members[1:]...)
			}
			time.Sleep(30 * time.Second)
			browse := holdfastpb.NewBrowseClient(client.ActiveConnection())
			story, err := browse.Events(t.Context(), &holdfastpb.EventsRequest{Since: since})
			if err != nil || strings.Contains(story.String(), "victim") {
				t.Fatal(story, err)
			}
			var lines strings.Builder
			for _, e := range story.Events {
				if !e.Merged && e.Time >= since {
					lines.WriteString(e.Text + "\n")
				}
			}
			if !regexp.MustCompile(scene.want).MatchString(lines.String()) {
				t.Errorf("the lines are:\n%s", &lines)
			}
		})
	}
}

// What the doctor finds in a member's own state becomes an event.
func TestFindingsBecomeEvents(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.StartCluster(t, 1, "--quota-backend-bytes=1MB")
		client := c.Client(c.Members[0])
		c.Put(client, "large", strings.Repeat("v", 900_000))
		time.Sleep(30 * time.Second)
		mustHaveEvent(c, client, "near-quota")
		c.Put(client, "large", "")
		time.Sleep(10 * time.Second)
		mustHaveEvent(c, client, "that ended after 30 s")
	})
}

// A time before the history is the caller's mistake, so it must not fire the alert for failed requests.
func TestEarlyTimeIsNoFailure(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.StartCluster(t, 1)
		history := holdfastpb.NewHistoryClient(c.Client(c.Members[0]).ActiveConnection())
		keys, err := history.Keys(t.Context(), &holdfastpb.KeysRequest{Key: []byte("k"), Time: 1})
		if err == nil {
			_, err = keys.Recv()
		}
		counted := regexp.MustCompile(`grpc_code="OutOfRange",grpc_method="Keys".* 1\n`)
		metrics := page(t, "http://"+c.Members[0].ClientAddress+"/metrics")
		if status.Code(err) != codes.FailedPrecondition || !counted.MatchString(metrics) {
			t.Errorf("the error is %v; counted: %v", err, counted.MatchString(metrics))
		}
	})
}

// Commands ask each member for its audit file, although the manual advises only two. That must fire no alert.
func TestMissingFeatureIsNoFailure(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.StartCluster(t, 1)
		conn := c.Client(c.Members[0]).ActiveConnection()
		lines, auditErr := holdfastpb.NewClusterClient(conn).Audit(t.Context(), &holdfastpb.AuditRequest{})
		for auditErr == nil {
			_, auditErr = lines.Recv()
		}
		_, repairErr := holdfastpb.NewClusterClient(conn).Repair(t.Context(), &holdfastpb.RepairRequest{})
		for _, err := range []error{auditErr, repairErr} {
			if status.Code(err) != codes.FailedPrecondition {
				t.Errorf("the caller gets %v", err)
			}
		}
		metrics := page(t, "http://"+c.Members[0].ClientAddress+"/metrics")
		if counted := regexp.MustCompile(`grpc_code="FailedPrecondition".* [1-9]`).FindString(metrics); counted != "" {
			t.Error(counted)
		}
	})
}
