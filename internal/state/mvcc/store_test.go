package mvcc

import (
	"context"
	"fmt"
	"math/rand"
	"os"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// knobs are settings that must not change any answer.
var knobs = []struct {
	name string
	Options
}{
	{"defaults", Options{StepChanges: 3}},
	{"rewriting", Options{StepChanges: 3, RewriteVersions: 1}},
	{"fine tally", Options{StepChanges: 3, SegmentKeys: 2}},
	{"no cache", Options{RowCacheBytes: -1, StepChanges: 1, SegmentKeys: 1}},
	{"index of keys", Options{RowCacheBytes: -1, StepChanges: 3, IndexSearches: 1}},
	{"skipping", Options{StepChanges: 3, SkipRecords: 1, SegmentKeys: 2}},
	{"tiny cache", Options{RowCacheBytes: 1, StepChanges: 7}},
	{"blind", Options{PendingRows: 2, EventBytes: 400, SpillBytes: 1, StepChanges: 2, SkipRecords: 1}},
}

// The store and the model agree under the same random operations: batches of several commands,
// compactions with local deleting in between, flushes, restarts, and reads with all options.
func TestAgreesWithModel(t *testing.T) {
	if testing.Short() {
		t.Skip("it has one goroutine")
	}
	for i, k := range knobs {
		for seed := range int64(2) {
			if seed != int64(i%2) && os.Getenv("HOLDFAST_EVERY_BYTE") == "" { // a longer run takes both seeds
				continue
			}
			t.Run(fmt.Sprintf("%s/%d", k.name, seed), func(t *testing.T) {
				r := rand.New(rand.NewSource(seed))
				w := newHarness(t, vfs.NewMem(), k.Options)
				m := newModel()
				rewritten, pruned, indexed := 0, 0, 0
				for range 150 {
					w.play(r, m)
					if r.Intn(2) == 0 {
						if w.rewrite(func() { w.play(r, m) }) {
							rewritten++
							w.check()
						}
					} else if w.prune(func() { w.play(r, m) }) {
						pruned++
						w.check()
					}
					if w.s.NeedsIndexing() {
						w.index(r, m)
						indexed++
					}
					w.ask(r, m, 6)
					for range r.Intn(3) {
						if _, err := w.s.CompactStep(nil); err != nil {
							t.Fatal(err)
						}
					}
					switch r.Intn(40) {
					case 0:
						if err := w.db.Flush(); err != nil {
							t.Fatal(err)
						}
					case 1:
						w.close(true)
						w.open()
					case 2:
						w.deleteAll()
						w.check()
					}
				}
				w.check()
				w.deleteAll()
				w.check()
				w.ask(r, m, 200)
				if rewriting := k.RewriteVersions > 0; rewriting != (rewritten > 0) || pruned == 0 {
					t.Errorf("%d times what stays was written anew, and %d times what goes was deleted at once", rewritten, pruned)
				}
				if indexing := k.IndexSearches > 0; indexing != (indexed > 0) {
					t.Errorf("%d times the keys were indexed", indexed)
				}
			})
		}
	}
}

// HashKV does not depend on the progress of local deleting, on flushes, or on a restart (mvcc.V5).
func TestHashKVIsLogical(t *testing.T) {
	r := rand.New(rand.NewSource(7))
	w := newHarness(t, vfs.NewMem(), Options{StepChanges: 5})
	m := newModel()
	for range 60 {
		w.play(r, m)
	}
	if w.s.Compacted() < w.s.Revision()-1 {
		w.compact(w.s.Revision() - 1)
	}
	ctx := context.Background()
	hash := func() [3]uint32 {
		kv, _, rev, err := w.s.HashKV(ctx, 0)
		if err != nil || rev != w.s.Revision() {
			t.Fatal(rev, err)
		}
		old, _, _, err := w.s.HashKV(ctx, w.s.Compacted())
		if err != nil {
			t.Fatal(err)
		}
		whole, err := w.s.Hash(ctx)
		if err != nil {
			t.Fatal(err)
		}
		return [3]uint32{kv, old, whole}
	}
	want := hash()
	for done := false; !done; {
		var err error
		if done, err = w.s.CompactStep(nil); err != nil {
			t.Fatal(err)
		}
		if have := hash(); have != want {
			t.Fatalf("%x in the middle of the deleting, %x before", have, want)
		}
	}
	w.close(true)
	w.open()
	if have := hash(); have != want {
		t.Fatalf("%x after a restart, %x before", have, want)
	}
	w.put("one more", "")
	if have := hash(); have == want {
		t.Fatal("a put does not change the hash")
	}
	if h, compacted, rev, err := w.s.HashKV(ctx, -5); h == 0 || rev != -5 || compacted != w.s.Compacted() || err != nil {
		t.Fatal(h, compacted, rev, err)
	}
	if _, _, _, err := w.s.HashKV(ctx, w.s.Revision()+1); err != ErrFutureRevision {
		t.Fatal(err)
	}
	if c := w.s.Compacted(); c > 1 {
		if _, _, _, err := w.s.HashKV(ctx, c-1); err != ErrCompacted {
			t.Fatal(err)
		}
	}
}
