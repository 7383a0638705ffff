package wiring

import (
	"testing"
	"testing/synctest"
	"time"

	"holdfast/internal/lib/throttle"
	"holdfast/internal/lib/writeback"
	"holdfast/internal/storage/store"
)

// Compactions find the pace that just keeps up: beside a store whose level 0 grows unless they work
// for a third of the time, they come to work about that much, without ever being late.
func TestMergesKeepUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &compactionDebt{writers: throttle.New(), queue: writeback.New(nil)}
		d.writers.Begin()
		sublevels := 4.0
		d.setSource(func() store.Debt { return store.Debt{Sublevels: int32(sublevels)} })
		work := d.writers.UrgentWork(throttle.Merges, d.urgency(&d.merges))
		const piece, perSecond = time.Millisecond, 1.5 // sublevels that flushes add
		var worked time.Duration
		for began := time.Now(); time.Since(began) < time.Minute; {
			before := time.Now()
			time.Sleep(piece)
			work.Pause(t.Context())
			sublevels = max(0, sublevels+perSecond*time.Since(before).Seconds()-3*perSecond*piece.Seconds())
			if (store.Debt{Sublevels: int32(sublevels)}).NearStall() {
				t.Fatalf("there are %v sublevels after %v", sublevels, time.Since(began))
			}
			if time.Since(began) > 30*time.Second {
				worked += piece
			}
		}
		if share := worked.Seconds() / 30; share < 0.25 || share > 0.45 {
			t.Errorf("compactions work for %.0f %% of the time", 100*share)
		}
	})
}
