package node_test

import (
	"slices"
	"sync"
	"testing"
	"time"

	"holdfast/internal/cluster/node"
	"holdfast/internal/cluster/transport"
	"holdfast/internal/lib/ident"
)

// reportCounter is a transport whose peers accept health reports. It counts the calls of Send that have one.
type reportCounter struct {
	node.Transport

	mu         sync.Mutex
	all, alone int
}

func (c *reportCounter) Send(ms []transport.Message) {
	has := func(kind transport.Kind) bool {
		return slices.ContainsFunc(ms, func(m transport.Message) bool { return m.Kind == kind })
	}
	if has(transport.KindHealth) {
		c.mu.Lock()
		if c.all++; !has(transport.KindRaft) {
			c.alone++
		}
		c.mu.Unlock()
	}
	c.Transport.Send(ms)
}

// during returns the counts of the next d.
func (c *reportCounter) during(d time.Duration) (all, alone int) {
	c.mu.Lock()
	c.all, c.alone = 0, 0
	c.mu.Unlock()
	time.Sleep(d)
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.all, c.alone
}

// Health reports leave with heartbeats and their answers. Without those they leave alone, at the same rate.
func TestReportsLeaveWithHeartbeats(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const period, reports = 10 * time.Second, 50
		counters := map[ident.MemberID]*reportCounter{}
		net, all := seats(t, 3, func(c *node.Config) {
			counter := &reportCounter{Transport: c.Transport}
			c.Transport, counters[c.Identity.Member] = counter, counter
		})
		follower := others(all, leader(t, all))[0].ID.Member
		time.Sleep(period)
		for id, counter := range counters {
			if sent, alone := counter.during(period); sent < reports-1 || sent > reports+1 || alone > 0 {
				t.Errorf("member %v has sent %d reports, %d of them alone", id, sent, alone)
			}
		}
		net.Cut(follower)
		if sent, _ := counters[follower].during(period); sent < reports-1 {
			t.Errorf("a member that hears no heartbeats has sent %d reports", sent)
		}
	})
}
