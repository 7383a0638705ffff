package mvcc

import (
	"context"
	"fmt"
	"math/rand"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/testkit/seed"
)

// checkEmptySpans fails the test if a remembered span has a live key of the model, or if the spans are out of order.
func (w *harness) checkEmptySpans(m *model) {
	w.t.Helper()
	spans := w.s.rangeCounts.mu.empty
	for i, s := range spans {
		if s.useless() || i > 0 && spans[i-1].to >= s.from {
			w.t.Fatalf("span %d of %#v is out of place", i, spans)
		}
		for key := range m.keys {
			if _, live := m.at(key, m.revision); live && s.from <= prefixOf(key) && prefixOf(key) < s.to {
				w.t.Fatalf("the span from %q to %q has the live key %q", s.from, s.to, key)
			}
		}
	}
}

// askView compares the reads of a view, which may be old, with the model as it was when the view was made.
func (w *harness) askView(r *rand.Rand, v *View, m *model) {
	w.t.Helper()
	ctx := context.Background()
	q := randomRange(r, m.revision)
	want, wantErr := m.answer(q, m.revision)
	a, err := v.Range(ctx, q)
	same(w.t, q, a, err, want, wantErr)

	live := slices.DeleteFunc(m.sorted(q.Interval), func(key string) bool {
		_, ok := m.at(key, m.revision)
		return !ok
	})
	var visited, walked []string
	v.Reader(ctx).Each(q.Interval, func(row Row) bool {
		visited = append(visited, string(row.Key()))
		return true
	})
	walk, err := v.Walk(ctx, q.Interval, 0)
	if err != nil {
		w.t.Fatal(err)
	}
	defer walk.Close()
	for ok := walk.Seek(q.Interval.Start); ok; ok = walk.Next() {
		walked = append(walked, string(walk.Row().Key()))
	}
	if walk.Err() != nil || !slices.Equal(visited, live) || !slices.Equal(walked, live) {
		w.t.Fatalf("%+v: Each has %q and Walk %q, want %q: %v", q.Interval, visited, walked, live, walk.Err())
	}
}

// With thresholds so small that most scans skip, all reads agree with the model: those of the applier, those at old
// revisions, and those of views that many batches have overtaken (mvcc.V11).
func TestSkipsAgreeWithModel(t *testing.T) {
	if testing.Short() {
		t.Skip("it has one goroutine")
	}
	for name, o := range map[string]Options{
		"always":    {SkipRecords: 1, StepChanges: 3},
		"sometimes": {SkipRecords: 8, StepChanges: 3, SegmentKeys: 1},
		"overflows": {SkipRecords: 1, StepChanges: 3, PendingRows: 8, SpillBytes: 1},
	} {
		t.Run(name, func(t *testing.T) {
			r := rand.New(rand.NewSource(seed.Rand(t).Int64()))
			w, m := newHarness(t, vfs.NewMem(), o), newModel()
			const rounds = 100
			remembering := 0
			for range rounds {
				old, err := w.s.View()
				if err != nil {
					t.Fatal(err)
				}
				defer old.Close() // if the test fails
				then := m.clone()
				for range 1 + r.Intn(8) {
					w.play(r, m)
					w.ask(r, m, 3)
					w.askView(r, old, then)
					w.checkEmptySpans(m)
					if r.Intn(4) == 0 {
						w.deleteAll()
					}
				}
				if err := old.Close(); err != nil {
					t.Fatal(err)
				}
				remembering += min(1, len(w.s.rangeCounts.mu.empty))
			}
			if remembering < rounds/2 {
				t.Errorf("only %d of %d rounds have ended with an empty span", remembering, rounds)
			}
		})
	}
}

var (
	queue = command.PrefixInterval([]byte("q/"))
	// These are the ways in which clients read queues and locks.
	queueHead   = command.Range{Interval: queue, Limit: 1}
	queueTail   = command.Range{Interval: queue, Limit: 1, Order: command.OrderDescend}
	queueOldest = command.Range{Interval: queue, Limit: 1, Order: command.OrderAscend, Target: command.TargetCreate}
)

// putMany puts the keys prefix+number in one command, and deleteIn deletes an interval.
func (w *harness) putMany(prefix string, keys int) {
	w.do(func(wr *Writer) {
		for i := range keys {
			wr.Put(fmt.Appendf(nil, "%s%06d", prefix, i), nil, 0)
		}
	})
}

func (w *harness) deleteIn(iv command.Interval) {
	w.do(func(wr *Writer) { wr.DeleteRange(iv, DeleteOptions{}) })
}

// count returns the count of an answer to r, and the records that were visited for it.
func (w *harness) count(r command.Range) (keys, scanned int64) {
	w.t.Helper()
	before := w.s.Scanned()
	a, err := w.s.Range(context.Background(), r)
	if err != nil {
		w.t.Fatal(err)
	}
	a.Release()
	return a.Count, w.s.Scanned() - before
}

// A read whose deltas are forgotten neither skips a key that was live then, nor hides one that is live now.
func TestSkipsOfAForgottenRevision(t *testing.T) {
	w := newHarness(t, vfs.NewMem(), Options{SkipRecords: 1})
	w.putMany("q/a", 10)
	old := command.Range{Interval: queue, Revision: w.s.Revision()}
	w.deleteIn(queue)
	w.put("q/b", "")
	w.putMany("other/", maxDeltas+1)
	for range 2 {
		if then, _ := w.count(old); then != 10 {
			t.Errorf("%d keys at the old revision, want 10", then)
		}
		if now, _ := w.count(command.Range{Interval: queue}); now != 1 {
			t.Errorf("%d keys now, want 1", now)
		}
	}
}

// A batch with too many changes to search still sees its own keys, and the keys that it creates stay visible.
func TestSkipsInALargeBatch(t *testing.T) {
	const jobs = 2 * firstCredit
	w := newHarness(t, vfs.NewMem(), Options{SkipRecords: 1})
	w.putMany("q/a", 10)
	w.deleteIn(queue)
	w.count(queueHead)
	w.do(func(wr *Writer) {
		for i := range jobs {
			wr.Put(fmt.Appendf(nil, "q/b%06d", i), nil, 0)
		}
		if deleted := wr.DeleteRange(command.PrefixInterval([]byte("q/b000")), DeleteOptions{}); deleted != 1000 {
			t.Errorf("%d keys were deleted, want 1000", deleted)
		}
	})
	if keys, _ := w.count(command.Range{Interval: queue, KeysOnly: true}); keys != jobs-1000 {
		t.Errorf("%d keys are left, want %d", keys, jobs-1000)
	}
}

// A list of many live keys with runs of deleted ones between them is right, and skips the runs from its second time on.
func TestSkipsInALongList(t *testing.T) {
	const groups, live, deleted = 5, 3 * alertKeys, 500
	w := newHarness(t, vfs.NewMem(), Options{})
	for i := range groups {
		w.putMany(fmt.Sprintf("q/%d/alive", i), live)
		w.putMany(fmt.Sprintf("q/%d/dead", i), deleted)
		w.deleteIn(command.PrefixInterval(fmt.Appendf(nil, "q/%d/dead", i)))
	}
	for _, q := range []command.Range{{Interval: queue}, {Interval: queue, Limit: 1000, Order: command.OrderDescend}} {
		w.count(q)
		if keys, scanned := w.count(q); keys != groups*live || scanned > groups*deleted {
			t.Errorf("%+v: %d keys, want %d; %d records", q, keys, groups*live, scanned)
		}
	}
}

// A scan that fails has not seen the end of its bounds, so the keys there stay visible.
func TestFailedScanRemembersNothing(t *testing.T) {
	w := newHarness(t, vfs.NewMem(), Options{SkipRecords: 1})
	w.putMany("q/a", 10)
	w.deleteIn(queue)
	w.put("q/c", "")
	w.do(func(*Writer) { w.b.Set(appendPrefix(nil, []byte("q/b")), nil) }) // a version without a revision
	w.close(true)
	w.open()
	for range 2 {
		if a, err := w.s.Range(context.Background(), queueHead); err == nil {
			t.Fatalf("an answer with %d keys hides the damage", a.Count)
		}
	}
}

// The last operations on a queue or a lock visit about as many records as the first ones.
func TestDeletedKeysCostNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("it has one goroutine")
	}
	const operations, window = 3000, 500
	r := seed.Rand(t)
	names := map[string]func(i int) string{
		"increasing":    func(i int) string { return fmt.Sprintf("q/%06d", i) },
		"decreasing":    func(i int) string { return fmt.Sprintf("q/%06d", operations-i) },
		"three members": func(i int) string { return fmt.Sprintf("q/%d%06d", i%3, i) },
		"random":        func(int) string { return fmt.Sprintf("q/%016x", r.Uint64()) },
	}
	for name, key := range names {
		for _, waiting := range []int{0, 30} {
			t.Run(fmt.Sprintf("%s/%d waiting", name, waiting), func(t *testing.T) {
				w := newHarness(t, vfs.NewMem(), Options{})
				w.put(key(window/2)+" stays", "") // among the deleted keys
				var live []string
				var scanned []int64
				for i := range operations {
					if i%window == 0 {
						scanned = append(scanned, w.s.Scanned())
					}
					live = append(live, key(i))
					w.do(func(wr *Writer) {
						wr.Put([]byte(live[len(live)-1]), nil, 0)
						a, err := wr.Range(queueOldest)
						if a.Release(); err != nil || a.Count != int64(len(live)+1) {
							t.Fatalf("the applier counts %d keys, want %d: %v", a.Count, len(live)+1, err)
						}
					})
					if keys, _ := w.count([]command.Range{queueHead, queueTail}[i%2]); keys != int64(len(live)+1) {
						t.Fatalf("a reader counts %d keys, want %d", keys, len(live)+1)
					}
					if len(live) > waiting {
						w.deleteIn(command.NewInterval([]byte(live[0]), nil))
						live = live[1:]
					}
				}
				second, last := scanned[2]-scanned[1], w.s.Scanned()-scanned[len(scanned)-1]
				t.Logf("records for each operation: %d early, %d at the end", second/window, last/window)
				if last > 2*second {
					t.Errorf("the last operations have visited %d records, and early ones %d", last, second)
				}
			})
		}
	}
}

// Only the first read pays for deleted keys. That also holds for what either kind of compaction leaves in Pebble,
// and for a read that writes have overtaken.
func TestSecondReadSkips(t *testing.T) {
	const deleted, few = 2000, 40
	for _, compacted := range []string{"no", "in steps", "by a rewrite"} {
		for name, q := range map[string]command.Range{"head": queueHead, "tail": queueTail, "oldest": queueOldest} {
			if name == "tail" && compacted == "by a rewrite" {
				continue // to find a key backwards, Pebble itself steps over the deleted range before it
			}
			w := newHarness(t, vfs.NewMem(), Options{RewriteVersions: deleted})
			w.putMany("q/a", deleted/2)
			w.putMany("q/c", deleted/2)
			w.deleteIn(queue)
			w.putMany("q/b", 2)
			switch compacted {
			case "in steps":
				w.compact(w.s.Revision())
				w.deleteAll()
			case "by a rewrite":
				w.compact(w.s.Revision())
				noApplier := func() (func(), error) { return func() {}, nil }
				if done, err := w.s.Rewrite(func() {}, noApplier); !done || err != nil {
					t.Fatalf("the store was not rewritten: %v", err)
				}
			}
			q.Revision = w.s.Revision()
			w.put("q/b000000 later", "")
			_, first := w.count(q)
			keys, second := w.count(q)
			if keys != 2 || first < deleted || second > few {
				t.Errorf("%s, compacted=%v: %d keys; %d records, then %d", name, compacted, keys, first, second)
			}
			records, _, err := w.s.ScanSize(queue, func(_, _ int) bool { return false })
			if records > few || err != nil {
				t.Errorf("%s, compacted=%v: a scan is taken to cost %d records: %v", name, compacted, records, err)
			}
		}
	}
}

// The spans of 100,000 prefixes stay within their limits, and do not displace one that saves much more.
func TestEmptySpansAreBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("it has one goroutine")
	}
	var spans emptySpans
	under := func(prefix string) keySpan { return keySpan{prefixOf(prefix + "/"), prefixOf(prefix + "0")} }
	spans.add(emptySpan{under("locks"), 1e6})
	for i := range 100_000 {
		prefix := fmt.Sprintf("p%06d", i)
		spans.add(emptySpan{under(prefix), 100})
		spans.cut(prefix + "/key")
		if len(spans) > maxEmptySpans {
			t.Fatalf("%d spans", len(spans))
		}
	}
	if _, ok := spans.ahead([]byte(prefixOf("locks/a")), false); !ok {
		t.Error("the largest span is forgotten")
	}
	long := strings.Repeat("x", maxBoundaryBytes)
	spans.add(emptySpan{under(long), 1e6})
	spans.cut("locks/" + long)
	for _, s := range spans {
		if s.contains("locks/"+long) || max(len(s.from), len(s.to)) > maxBoundaryBytes {
			t.Errorf("there is a span from %.20q to %.20q", s.from, s.to)
		}
	}
}

// Readers remember and skip while the applier moves one key about, so each of their answers has exactly that key.
func TestSkipsBesideWrites(t *testing.T) {
	const moves, reads = 2000, 2000 // at least
	w := newHarness(t, vfs.NewMem(), Options{SkipRecords: 1})
	keyAt := func(rev ident.Revision) string { return fmt.Sprintf("q/%03d", rev*37%101) }
	move := func() {
		w.do(func(wr *Writer) {
			key := keyAt(wr.Revision() + 1)
			wr.DeleteRange(queue, DeleteOptions{})
			wr.Put([]byte(key), nil, 0)
		})
	}
	move()
	var ended atomic.Bool
	var read atomic.Int64
	var readers sync.WaitGroup
	for _, q := range []command.Range{queueHead, queueTail, queueOldest} {
		readers.Go(func() {
			for ; !ended.Load(); read.Add(1) {
				a, err := w.s.Range(context.Background(), q)
				if err != nil || a.Count != 1 || !strings.Contains(string(a.Body), keyAt(a.Revision)) {
					t.Errorf("%q at revision %d, want only %s: %v", a.Body, a.Revision, keyAt(a.Revision), err)
					return
				}
				a.Release()
			}
		})
	}
	for i := 0; (i < moves || read.Load() < reads) && !t.Failed(); i++ {
		move()
	}
	ended.Store(true)
	readers.Wait()
}
