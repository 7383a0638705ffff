package renewal

import (
	"time"

	"holdfast/internal/lib/ident"
)

// Each command costs every member a sync, so a thousand sessions could keep a disk busy. But a session does not wait
// for one response before it renews its next lease. So its keep-alives can wait for others, and share their command.
// Any other client may renew many leases in turn, and would lose them if each took longer.
//
// A Go program can open a stream that looks like a session's, and renew in turn on it. So a keep-alive never waits
// longer than its client has paused since the last response. Nothing waits before a stream's first response either: a
// session that has just reconnected may be close to giving its leases up, although the cluster time has stood still.

const (
	// A keep-alive waits for others for at most maxGatherTime, and at most its TTL divided by gathersPerTTL.
	maxGatherTime = 200 * time.Millisecond
	gathersPerTTL = 25
)

// gathering has the keep-alives that wait for others. They count as waiting, and are not queued yet.
type gathering struct {
	requests []request
	due      time.Time   // the earliest end of their waits
	timer    *time.Timer // fires then; nil without requests
}

// take ends the waits, and returns the requests.
func (g *gathering) take() []request {
	if g.timer != nil {
		g.timer.Stop()
	}
	requests := g.requests
	*g = gathering{}
	return requests
}

// gatherTime returns how long a session's keep-alive may wait for others. Sessions renew after a third of the TTL. One
// that comes after half of it is already late, so it does not wait.
func (r *Renewer) gatherTime(id ident.LeaseID) time.Duration {
	l, exists := r.node.Leases().Get(id)
	now, _ := r.node.ClusterTime()
	ttl := time.Duration(l.TTL) * time.Second
	if !exists || l.Deadline < now+uint64(ttl/2) {
		return 0
	}
	return min(maxGatherTime, ttl/gathersPerTTL)
}

// gather is add for a request that may wait for others. Its client has paused since the last response.
func (r *Renewer) gather(q request, pause time.Duration) {
	wait := min(pause, r.gatherTime(q.id))
	if wait == 0 {
		r.add(q)
		return
	}
	r.waiting.Add(1)
	due := time.Now().Add(wait)
	r.mu.Lock()
	defer r.mu.Unlock()
	g := &r.mu.gathering
	g.requests = append(g.requests, q)
	switch {
	case g.timer == nil:
		// A timer that take has stopped too late only ends the next waits early.
		g.due, g.timer = due, time.AfterFunc(wait, func() { r.enqueue(nil) })
	case due.Before(g.due):
		g.due = due
		g.timer.Reset(wait)
	}
}
