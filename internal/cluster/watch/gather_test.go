package watch

import (
	"testing"
	"testing/synctest"
	"time"

	"holdfast/internal/state/mvcc"
)

// Watchers that resume in a crowd share one sweep over the history, and an endless crowd delays none of them for long.
func TestCrowdSharesASweep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, mvcc.Options{}, Options{ChunkChanges: 1})
		for range 2000 {
			w.do(w.put("v", "other"))
		}
		w.do(w.put("v", "k"))
		w.run()
		s := w.opened()
		resume := func(watchers int) {
			for range watchers {
				s.Watch(Request{Interval: point("k"), Start: 1})
				time.Sleep(resumeGap / 2)
			}
		}
		taken := func() (events int) {
			synctest.Wait()
			for list := s.Take(nil); len(list) > 0; list = s.Take(nil) {
				for _, r := range list {
					events += r.Count
				}
			}
			return events
		}

		resume(10)
		time.Sleep(2 * resumeGap)
		if events, read := taken(), w.hub.Counts().Read; events != 10 || read != 1 {
			t.Errorf("10 watchers got %d events, for which the key was read %d times", events, read)
		}

		resume(int(maxResumeWait/resumeGap)*2 + 4)
		if taken() == 0 {
			t.Error("no watcher is served while new ones keep coming")
		}

		time.Sleep(2 * resumeGap)
		taken()
		s.Watch(Request{Interval: point("k"), Start: w.kv.Revision()})
		if events := taken(); events != 1 {
			t.Errorf("a watcher that needs one pass got %d events at once", events)
		}
	})
}
