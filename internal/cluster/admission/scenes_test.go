package admission

import (
	"testing"
	"time"
)

// A4: a proxy that sends a ninth of the load beside 64 busy connections waits at most twice as long as in one queue.
func TestSharedConnectionBesideFleet(t *testing.T) {
	const cost = 20 * ms
	proxy := &client{demand: scan, cost: cost, concurrency: 1000, pause: 9 * cost}
	all := []*client{proxy}
	for range 64 {
		all = append(all, &client{demand: scan, cost: cost, concurrency: 1})
	}
	simulate(2*ms, all...)
	for i, c := range all {
		if c.worked == 0 || c.longest > 2*72*cost {
			t.Errorf("client %d waited %v, and has %d writes pending", i, c.longest, c.pending)
		}
	}
}

// Slow syncs are not taken for a backlog. So scans that are too long to be counted do not queue before an idle applier.
func TestUnevenDiskIsNoBacklog(t *testing.T) {
	c := &client{demand: scan, size: 100, cost: ms / 2, concurrency: 1000, pause: 30 * ms, reconnects: true}
	var begins, ends, syncs time.Duration // of the last sync
	simulateOver(func(now time.Duration, _ int) time.Duration {
		if now > begins {
			syncs++
			begins = max(now, ends)
			ends = begins + 5*ms + syncs%2*500*ms
		}
		return ends
	}, c)
	if c.worked == 0 || c.longest > 1100*ms {
		t.Errorf("a write waited %v, and %d are pending", c.longest, c.pending)
	}
}
