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

		resume(10)
		time.Sleep(2 * resumeGap)
		if events, read := takeEvents(s), w.hub.Counts().Read; events != 10 || read != 1 {
			t.Errorf("10 watchers got %d events, for which the key was read %d times", events, read)
		}

		resume(int(maxResumeWait/resumeGap)*2 + 4)
		if takeEvents(s) == 0 {
			t.Error("no watcher is served while new ones keep coming")
		}

		time.Sleep(2 * resumeGap)
		takeEvents(s)
		s.Watch(Request{Interval: point("k"), Start: w.kv.Revision()})
		if events := takeEvents(s); events != 1 {
			t.Errorf("a watcher that needs one pass got %d events at once", events)
		}
	})
}

// Streams that take their events at slightly different times share all passes, and a stalled one does not stop them.
func TestStreamsStayTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const puts = 2000
		w := newWorld(t, mvcc.Options{}, Options{ChunkChanges: 100})
		for range puts {
			w.do(w.put("v", "k"))
		}
		streams := []*Stream{w.opened(), w.opened(), w.opened()}
		for _, s := range streams {
			s.Watch(Request{Interval: point("k"), Start: 1})
		}
		w.run()
		var got [2]int
		for range 1000 {
			for i := range got {
				time.Sleep(minRoomWait / 4)
				got[i] += takeEvents(streams[i])
			}
		}
		if read := w.hub.Counts().Read; got != [2]int{puts, puts} || read != puts {
			t.Errorf("the streams got %v of %d events, for which %d changes were read", got, puts, read)
		}
	})
}

// takeEvents empties the queue of s when all other goroutines wait, and returns the number of its events.
func takeEvents(s *Stream) (events int) {
	synctest.Wait()
	for list := s.Take(nil); len(list) > 0; list = s.Take(nil) {
		for _, r := range list {
			events += r.Count
		}
	}
	return events
}
