package watch

import (
	"math/rand/v2"
	"slices"
	"testing"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/mvcc"
)

// Wherever a stream is cut, its last notifications skip no event (watch.W4). Without a catch-up, each names the very
// revision before the watcher's first missing event.
func TestLastProgress(t *testing.T) {
	keys := []string{"a", "b", "c"}
	for seed := range uint64(60) {
		random := rand.New(rand.NewPCG(seed, 0))
		catchesUp := seed%2 == 1
		w := newWorld(t, mvcc.Options{}, Options{})
		s, c := w.opened(), &catchUp{hub: w.hub}
		watchAll := func() {
			for id, key := range keys {
				s.Watch(Request{ID: int64(id + 1), Interval: point(key), Start: 2, Progress: true})
			}
		}
		write := func() {
			for range random.IntN(100) {
				w.do(w.put("v", []string{"a", "a", "b", "other", "other"}[random.IntN(5)]))
			}
		}
		if catchesUp {
			write()
			write()
		}
		watchAll()
		write()
		w.catchUp(c)
		taken := s.Take(nil)
		cut := random.IntN(len(taken) + 1)
		write()
		has := map[int64]ident.Revision{} // by watcher: the client has all events up to this revision
		for _, r := range taken[:cut] {
			if has[r.WatchID] = r.Revision; r.Created {
				has[r.WatchID] = 1
			}
		}
		last := s.LastProgress(taken[cut:])
		for id, through := range has {
			want := w.kv.Revision()
			missing := func(c change) bool { return c.key == keys[id-1] && c.rev > through }
			if i := slices.IndexFunc(w.log, missing); i >= 0 {
				want = w.log[i].rev - 1
			}
			if i := slices.IndexFunc(last, func(r Response) bool { return r.WatchID == id }); i >= 0 {
				through = last[i].Revision
			}
			if through > want || through < want && !catchesUp {
				t.Errorf("seed %d: watcher %d resumes after revision %d, want %d", seed, id, through, want)
			}
		}
		if slices.ContainsFunc(last, func(r Response) bool { return has[r.WatchID] == 0 }) {
			t.Errorf("seed %d: a watcher that the client does not know gets a notification", seed)
		}
	}
}
