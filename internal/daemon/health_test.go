package daemon_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"holdfast/internal/cluster/health"
	"holdfast/internal/feature/diagnose/doctor"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/testkit/membertest"
)

// TestHealthIsShown lets faults last under default settings. The member that is hit must say so within 1.6 s, in every
// place that shows its health. The others must stay ready.
func TestHealthIsShown(t *testing.T) {
	type (
		cluster = membertest.Cluster
		member  = membertest.Member
	)
	stall := func(_ *cluster, m *member) { m.StallDisk() }
	cut := func(sends bool) func(*cluster, *member) {
		return func(c *cluster, m *member) {
			for _, other := range c.Others(m) {
				if sends {
					c.Net.Cut(m.Host, other.Host)
				} else {
					c.Net.Cut(other.Host, m.Host)
				}
			}
		}
	}
	for name, x := range map[string]struct {
		leader  bool
		fault   func(*cluster, *member)
		finds   health.Fault
		verdict string // with the name of the member
	}{
		"the leader's disk":         {true, stall, health.LogStalled, "The member %s cannot serve: its disk"},
		"a follower's disk":         {false, stall, health.LogStalled, "The member %s cannot serve: its disk"},
		"a follower is cut off":     {false, (*cluster).Isolate, health.CutOff, "No answer from %s"},
		"the leader is cut off":     {true, (*cluster).Isolate, health.CutOff, "No answer from %s"},
		"the leader cannot send":    {true, cut(true), health.CutOff, "No answer from %s"},
		"the leader cannot receive": {true, cut(false), health.CutOff, "No answer from %s"},
	} {
		if leftOut(name, "a follower's disk", "the leader cannot send") {
			continue
		}
		t.Run(name, func(t *testing.T) {
			membertest.Virtual(t, func(t *testing.T) {
				c := membertest.StartCluster(t, 3, "--heartbeat-interval=100", "--election-timeout=1000")
				hit := c.Leader()
				if !x.leader {
					hit = c.Others(hit)[0]
				}
				others := c.Others(hit)
				defer keepWriting(c, others[0])()
				time.Sleep(3 * time.Second)
				serving, err := healthpb.NewHealthClient(c.Client(hit).ActiveConnection()).Watch(t.Context(), &healthpb.HealthCheckRequest{})
				if err != nil {
					t.Fatal(err)
				}
				if r, err := serving.Recv(); r.GetStatus() != healthpb.HealthCheckResponse_SERVING {
					t.Errorf("gRPC health before the fault: %v, %v", r, err)
				}

				began := time.Now()
				x.fault(c, hit)
				time.Sleep(300 * time.Millisecond)
				readyz := "http://" + hit.ClientAddress + "/readyz"
				// Each link counts as lost by its own last report. So the link to a new leader may be lost a heartbeat
				// before the other one, and is the only fault for that long.
				status, body := membertest.Get(t, readyz)
				says := func(fault health.Fault) bool {
					reason := health.State{Fault: fault}.Reason()
					return status == http.StatusServiceUnavailable && strings.Contains(body, reason)
				}
				if x.finds == health.CutOff && says(health.LeaderUnheard) {
					time.Sleep(150 * time.Millisecond)
					status, body = membertest.Get(t, readyz)
				}
				if !says(x.finds) {
					t.Errorf("/readyz: %d %s", status, body)
				}
				if r, err := serving.Recv(); r.GetStatus() != healthpb.HealthCheckResponse_NOT_SERVING {
					t.Errorf("gRPC health: %v, %v", r, err)
				}
				if took := time.Since(began); took > 1600*time.Millisecond {
					t.Errorf("the fault shows after %v", took)
				}

				time.Sleep(5 * time.Second)
				if name == "the leader's disk" || name == "the leader is cut off" {
					time.Sleep(time.Minute) // after which a member may count as stuck
				}
				if status, body := membertest.Get(t, "http://"+hit.ClientAddress+"/livez"); status != http.StatusOK {
					t.Errorf("/livez: %d %s", status, body)
				}
				if _, body := membertest.Get(t, "http://"+hit.ClientAddress+"/metrics"); !strings.Contains(body, fmt.Sprintf("holdfast_health_fault{fault=%q} 1", x.finds)) {
					t.Errorf("the metrics lack the fault %v", x.finds)
				}
				leader := c.Leader(others...)
				if v := verdictAt(c, leader); v.Health != doctor.Degraded || !strings.Contains(v.Sentence, fmt.Sprintf(x.verdict, hit.Name)) {
					t.Errorf("status says %+v", v)
				}
				for _, m := range others {
					if m.Logs.FilterMessage("the cluster has a new leader").FilterField(zap.Uint64("term", uint64(leader.Node().Status().Term))).Len() != 1 {
						t.Errorf("%s has not logged the leader once", m.Name)
					}
				}

				c.Net.HealAll()
				hit.ResumeDisk()
				time.Sleep(10 * time.Second)
				if v := verdictAt(c, leader); v.Health == doctor.Degraded {
					t.Errorf("after the fault status says %+v", v)
				}
				// If a member hears the new leader before its own links are back, it recovers too early, and so twice.
				for _, m := range c.Members {
					bad, good := m.Logs.FilterMessageSnippet("this member is unhealthy").Len(), m.Logs.FilterMessage("this member is healthy again").Len()
					if m == hit && (bad == 0 || bad > 4 || good == 0 || good > 2) || m != hit && bad > 0 {
						t.Errorf("%s has logged %d faults and %d recoveries", m.Name, bad, good)
					}
				}
			})
		})
	}
}

// TestCutLinkMovesLeadership cuts the link between the leader and one follower. The third member must lead, so that
// clients of all three can write.
func TestCutLinkMovesLeadership(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.StartCluster(t, 3, "--heartbeat-interval=100", "--election-timeout=1000")
		leader := c.Leader()
		follower, third := c.Others(leader)[0], c.Others(leader)[1]
		defer keepWriting(c, third)()
		time.Sleep(3 * time.Second)
		term := leader.Node().Status().Term
		c.Net.Cut(leader.Host, follower.Host)
		c.Net.Cut(follower.Host, leader.Host)
		for _, wait := range []time.Duration{2 * time.Second, time.Minute} {
			time.Sleep(wait)
			for _, m := range c.Members {
				state, _ := m.Node().Health()
				if s := m.Node().Status(); uint64(s.Leader) != third.ID() || s.Term != term+1 || state != (health.State{}) {
					t.Fatalf("after %v %s has %+v, %+v", wait, m.Name, s, state)
				}
			}
		}
		v := verdictAt(c, third)
		if v.Health != doctor.Degraded || v.Finding != "link-cut" || !strings.Contains(v.Sentence, leader.Name) || !strings.Contains(v.Sentence, follower.Name) {
			t.Errorf("status says %+v", v)
		}
	})
}

// keepWriting writes through a member five times a second, until stop is called.
func keepWriting(c *membertest.Cluster, m *membertest.Member) (stop func()) {
	ctx, cancel := context.WithCancel(c.T.Context())
	client := c.Client(m)
	var writer sync.WaitGroup
	writer.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
			_, _ = client.Put(ctx, "load", "x") // the tests judge the members, not this client
		}
	})
	return func() { cancel(); writer.Wait() }
}

// verdictAt returns what the console of a member shows.
func verdictAt(c *membertest.Cluster, m *membertest.Member) doctor.Verdict {
	o, err := holdfastpb.NewOverviewClient(c.Client(m).ActiveConnection()).Get(c.T.Context(), &holdfastpb.OverviewRequest{})
	if err != nil {
		c.T.Fatal(err)
	}
	return doctor.Summarize(o, nil).Verdict
}
