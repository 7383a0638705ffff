package watch

import (
	"context"
	"time"

	"holdfast/internal/lib/throttle"
)

// A sweep over the history costs the same for one watcher as for thousands, but those that come a moment after its
// first pass need a second sweep. So the catch-up loop waits for watchers that come in a crowd.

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
