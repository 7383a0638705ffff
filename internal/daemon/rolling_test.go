package daemon_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"holdfast/internal/testkit/membertest"
)

// TestReadyWhenLinked: a restarted member waits for a voter that runs, but not for a dead one, and not for ever.
// Once it is ready, no other member's fault changes that.
func TestReadyWhenLinked(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.StartCluster(t, 3, "--heartbeat-interval=100", "--election-timeout=1000")
		followers := c.Others(c.Leader())
		m, other := followers[0], followers[1]
		expect := func(when, path string, ready bool) {
			t.Helper()
			time.Sleep(8 * time.Second)
			if status, body := membertest.Get(t, "http://"+m.ClientAddress+path); (status == http.StatusOK) != ready {
				t.Errorf("%s, %s says %d %s", when, path, status, body)
			}
		}
		cut := func() {
			c.Net.Cut(m.Host, other.Host)
			c.Net.Cut(other.Host, m.Host)
		}
		restart := func() {
			m.Stop()
			c.Start(m)
		}
		cut()
		restart()
		expect("without the link", "/readyz?linked", false)
		expect("without the link", "/readyz", true)
		c.Net.HealAll()
		expect("with the link", "/readyz?linked", true)
		cut()
		expect("after a later cut", "/readyz?linked", true)
		restart()
		time.Sleep(time.Minute)
		expect("after a minute", "/readyz?linked", true)
		other.Kill()
		restart()
		expect("beside a dead member", "/readyz?linked", true)
	})
}

// TestShutdownDelay: a member serves new connections during the delay. The summaries follow the roles and the quorum.
func TestShutdownDelay(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.StartCluster(t, 2, "--shutdown-delay=3s", "--heartbeat-interval=100", "--election-timeout=1000")
		leader := c.Leader()
		follower := c.Others(leader)[0]
		if l, f := leader.Summary(), follower.Summary(); l != "Leader, healthy" || f != "Follower, healthy" {
			t.Errorf("the summaries are %q and %q", l, f)
		}
		closed := make(chan error, 1)
		go func() { closed <- follower.Close() }()
		time.Sleep(2 * time.Second)
		c.Put(c.Client(follower), "key", "value")
		if err := <-closed; err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		if summary := leader.Summary(); !strings.HasPrefix(summary, "Follower, unhealthy: ") {
			t.Errorf("without a quorum the summary is %q", summary)
		}
	})
}
