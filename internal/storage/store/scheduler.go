package store

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/wakeup"
)

// grantInterval is how often a waiting merge is checked against the limit, which can rise without a signal. Pebble's
// default scheduler has the same interval.
const grantInterval = 100 * time.Millisecond

// mergeScheduler works like Pebble's default scheduler, but starts no merge until the store is open. Pebble would start
// one in the middle of Open. If a later step fails, as on a full disk, Pebble frees its caches, and that merge panics.
// Pebble's other background work needs a flush with data, and without a WAL Open has none. A format migration that
// waits for a merge would hang, so look for one before FormatMajorVersion is raised.
//
// Pebble exports its scheduler only without the goroutine that checks the limit. So that goroutine is here.
type mergeScheduler struct {
	pebble.CompactionScheduler
	open       atomic.Bool
	wake, stop chan struct{}
	granter    sync.WaitGroup
}

func newMergeScheduler() *mergeScheduler {
	return &mergeScheduler{
		CompactionScheduler: newPassiveScheduler(), wake: make(chan struct{}, 1), stop: make(chan struct{}),
	}
}

// start lets merges run. Call it once, after pebble.Open has succeeded.
func (s *mergeScheduler) start() {
	s.open.Store(true)
	wakeup.Signal(s.wake)
	s.granter.Go(func() {
		ticker := time.NewTicker(grantInterval) //nolint:forbidigo // it replaces Pebble's ticker, and only times merges
		defer ticker.Stop()
		for {
			select {
			case <-ticker.C:
			case <-s.wake:
			case <-s.stop:
				return
			}
			// The return of a permit starts as many waiting merges as the limit allows.
			if free, permit := s.TrySchedule(); free {
				permit.Done()
			}
		}
	})
}

// TrySchedule implements pebble.CompactionScheduler. Pebble remembers a refused merge as waiting.
func (s *mergeScheduler) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	if !s.open.Load() {
		return false, nil
	}
	return s.CompactionScheduler.TrySchedule()
}

// UpdateGetAllowedWithoutPermission implements pebble.CompactionScheduler. Pebble calls it with its lock held.
func (s *mergeScheduler) UpdateGetAllowedWithoutPermission() { wakeup.Signal(s.wake) }

// Unregister implements pebble.CompactionScheduler. Pebble calls it once, without its lock, when the store closes.
func (s *mergeScheduler) Unregister() {
	close(s.stop)
	s.granter.Wait()
	s.CompactionScheduler.Unregister()
}
