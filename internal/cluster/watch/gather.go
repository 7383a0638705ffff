package watch

import (
	"context"
	"slices"
	"time"

	"holdfast/internal/lib/throttle"
)

// A sweep over the history costs the same for one watcher as for thousands, but those that miss one of its passes
// need another sweep. So the catch-up loop waits a moment for watchers that are new, and for streams that still send.

const (
	resumeGap = 5 * time.Millisecond // watchers that are created within this time of each other are a crowd
	// maxResumeWait is for how long after its beginning a sweep waits for new watchers, and goes back for them. After
	// that it goes on to its end, so new watchers cannot starve the others. etcd serves lagging watchers this often.
	maxResumeWait = 100 * time.Millisecond
)

// gather is called between two passes. While a sweep is young and new watchers keep coming, it waits for them. The next
// pass then begins with the watcher that is furthest behind. Watchers that one pass has served completely never wait.
func (c *catchUp) gather(ctx context.Context, work *throttle.Work) {
	for c.historyLeft && time.Since(c.sweepBegan) < maxResumeWait && c.hub.resumed.Swap(false) {
		throttle.Sleep(ctx, resumeGap)
		work.Begin()
		c.sweep = 0
	}
}

// minRoomWait is how long keepTogether may wait after a very short pass.
const minRoomWait = time.Millisecond

// keepTogether is called between two passes. If several streams have shared the last one, it waits until all have sent
// their events, so that they share the next one too. It waits no longer than that pass took, which is what a stream
// that falls behind costs for each pass. A slow client thus delays the others once, and then has its own passes.
func (c *catchUp) keepTogether(ctx context.Context, work *throttle.Work, passTook time.Duration) {
	if c.served = slices.Compact(c.served); !c.historyLeft || len(c.served) < 2 {
		return
	}
	defer work.Begin()
	timeout := time.After(max(passTook, minRoomWait))
	for _, s := range c.served {
		for !s.roomOrWake() {
			select {
			case <-c.hub.catchUpWake: // no signal is lost, because another step follows in any case
			case <-timeout:
				return
			case <-ctx.Done():
				return
			}
		}
	}
}

// roomOrWake reports whether s can take a batch. If not, s wakes the catch-up loop when it can.
func (s *Stream) roomOrWake() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	room := s.canTakeBatch()
	s.mu.waitsForRoom = s.mu.waitsForRoom || !room
	return room
}

// The pause of gatherFallen grows with the number of lagging watchers, up to a maximum.
const (
	gatherPerWatcher = 2 * time.Microsecond
	maxGatherPause   = 20 * time.Millisecond
)

// gatherFallen is called when no lagging watcher has room for events. Clients that fall behind together come back one
// after another. A pause lets them share the next pass.
func (c *catchUp) gatherFallen(ctx context.Context) {
	if pause := time.Duration(len(c.all)) * gatherPerWatcher; pause > time.Millisecond {
		throttle.Sleep(ctx, min(pause, maxGatherPause))
	}
}
