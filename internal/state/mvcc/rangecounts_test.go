package mvcc

import (
	"context"
	"fmt"
	"math/rand"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// A reader that is stopped between choosing its revision and counting gets the count of that
// revision, whatever is created and deleted meanwhile (mvcc.V7). The result of its scan is correct
// for later readers.
func TestCountOfARevisionThatPassed(t *testing.T) {
	w := newHarness(t, vfs.NewMem(), Options{SegmentKeys: 4})
	w.do(func(wr *Writer) {
		for i := range 100 {
			wr.Put(fmt.Appendf(nil, "k%03d", i), nil, 0)
		}
	})
	ctx := context.Background()
	middle := command.NewInterval([]byte("k020"), []byte("k080"))
	want, next := int64(60), 0
	for round := range 12 {
		now := want
		w.s.hooks.revisionChosen = func() {
			w.s.hooks.revisionChosen = nil
			w.put(fmt.Sprintf("k03%d-%d", round%10, next), "new")
			w.put(fmt.Sprintf("k9-%d", next), "beside")
			want++
			if round%3 == 2 {
				w.do(func(wr *Writer) {
					want -= wr.DeleteRange(command.NewInterval([]byte("k031"), []byte("k032")), DeleteOptions{})
				})
			}
			next++
		}
		q := command.Range{Interval: middle, CountOnly: round%2 == 0, Limit: 5}
		if round == 5 {
			q.Limit = 0 // a list without limit enters its result into rangeCounts, too
		}
		a, err := w.s.Range(ctx, q)
		if err != nil || a.Count != now {
			t.Fatalf("round %d: %d keys, want %d: %v", round, a.Count, now, err)
		}
		a.Release()
		if a, err = w.s.Range(ctx, command.Range{Interval: middle, CountOnly: true}); err != nil || a.Count != want {
			t.Fatalf("round %d, afterwards: %d keys, want %d: %v", round, a.Count, want, err)
		}
	}
}

// rangeCounts stays within its bounds under random writes and scans, and always knows the number of all
// keys.
func TestRangeCountsAreBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("it has one goroutine")
	}
	r := rand.New(rand.NewSource(1))
	tally := newRangeCounts(0, 1, 1)
	keys, rev := int64(0), ident.Revision(1)
	name := func() string { return fmt.Sprintf("%08d", r.Intn(1e8)) }
	for range 40 {
		turns := make([]countDelta, 1000)
		for i := range turns {
			rev++
			turns[i] = countDelta{rev, name(), 1}
		}
		keys += int64(len(turns))
		tally.publish(turns, true, keys, rev)
		for range 20 {
			// Enter the result of a scan over one stretch with many marks.
			i := r.Intn(len(tally.mu.segments))
			from, to := tally.mu.segments[i], tally.end(i)
			m := segmentBuilder{found: []segment{from}}
			for range 500 {
				if s := name(); s > m.found[len(m.found)-1].start && (to == nil || s < string(to)) {
					m.found = append(m.found, segment{start: s})
				}
			}
			tally.insert(m, to, rev)
		}
		if n := len(tally.mu.segments); n > maxSegments {
			t.Fatalf("%d stretches", n)
		}
		if n := len(tally.mu.deltas); n > maxDeltas {
			t.Fatalf("%d turns", n)
		}
	}
	if n, gaps, ok := tally.count(nil, nil, rev); !ok || len(gaps) > 0 || n != keys {
		t.Errorf("%d keys, %d gaps, %v; want %d", n, len(gaps), ok, keys)
	}
	if _, _, ok := tally.count(nil, nil, 100); ok {
		t.Error("a revision whose turns are forgotten is counted")
	}
	tally.publish(nil, false, 7, rev+1)
	if n, _, ok := tally.count(nil, nil, rev+1); !ok || n != 7 {
		t.Errorf("%d keys after a batch that was too large, want 7", n)
	}
}

// If almost all keys share a prefix, the keys with that prefix are counted without a scan.
func TestCountOfEverythingByPrefix(t *testing.T) {
	w := newHarness(t, vfs.NewMem(), Options{SegmentKeys: 10})
	w.do(func(wr *Writer) {
		wr.Put([]byte("a"), nil, 0)
		for i := range 1000 {
			wr.Put(fmt.Appendf(nil, "/x/%03d", i), nil, 0)
		}
	})
	prefix := command.Range{Interval: command.NewInterval([]byte("/x/"), []byte("/x0")), CountOnly: true}
	if a, err := w.s.Range(context.Background(), prefix); err != nil || a.Count != 1000 {
		t.Fatal(a.Count, err)
	}
	if n := len(w.s.rangeCounts.mu.segments); n > 3 {
		t.Errorf("%d stretches: the keys were walked over", n)
	}
}

// Estimate is close to the real size once the interval has been counted, and respects the limit and
// the options of the request.
func TestEstimate(t *testing.T) {
	w := newHarness(t, vfs.NewMem(), Options{SegmentKeys: 4})
	w.do(func(wr *Writer) {
		for i := range 100 {
			wr.Put(fmt.Appendf(nil, "k%03d", i), make([]byte, 1000), 0)
		}
	})
	half := command.Range{Interval: command.NewInterval([]byte("k000"), []byte("k050"))}
	a, err := w.s.Range(context.Background(), half)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Release()
	paged, counted, keys := half, half, half
	paged.Limit, counted.CountOnly, keys.KeysOnly = 10, true, true
	size := int64(len(a.Body))
	for name, c := range map[string]struct {
		r    command.Range
		want int64
	}{
		"a list": {half, size}, "a page": {paged, size / 5}, "a count": {counted, 0}, "keys without values": {keys, 0},
		"one key": {command.Range{Interval: command.NewInterval([]byte("k000"), nil)}, 0},
	} {
		if got := w.s.Estimate(&c.r); got < c.want*9/10 || got > c.want*11/10 {
			t.Errorf("%s is taken to have %d bytes, and has %d", name, got, c.want)
		}
	}
}

// At a revision whose deltas are forgotten, only the first count of an interval scans.
func TestCountOfAnOldRevisionScansOnce(t *testing.T) {
	w := newHarness(t, vfs.NewMem(), Options{})
	var revisions []ident.Revision
	for _, prefix := range []string{"k/a", "k/b"} {
		w.putMany(prefix, 100)
		revisions = append(revisions, w.s.Revision())
	}
	w.putMany("k/c", maxDeltas+1)
	w.putMany("k/d", 1)
	for _, scans := range []bool{true, false} {
		for i, rev := range revisions {
			for end, want := range map[string]int64{"k/b": 100, "k0": 100 * int64(i+1)} {
				iv := command.NewInterval([]byte("k/"), []byte(end))
				got, visited := w.count(command.Range{Interval: iv, Revision: rev, CountOnly: true})
				if got != want || (visited >= want) != scans {
					t.Errorf("up to %s at %d: %d keys in %d steps, want %d", end, rev, got, visited, want)
				}
			}
		}
	}
}

// At a revision whose deltas are forgotten, a count reads the changes since then if they are fewer than the keys.
func TestCountOfAnOldRevisionByHistory(t *testing.T) {
	const keys = 2000
	w := newHarness(t, vfs.NewMem(), Options{SegmentKeys: 16})
	w.putMany("k/a", keys)
	all, half := command.NewInterval([]byte("k/"), []byte("k0")), command.NewInterval([]byte("k/a001000"), []byte{0})
	type counted struct {
		r    command.Range
		keys int64
	}
	var counts []counted
	random := rand.New(rand.NewSource(1))
	for range 20 {
		w.do(func(wr *Writer) {
			for range 8 { // some keys change several times in one revision
				key := fmt.Appendf(nil, "%s%06d", []string{"j", "k/a", "k/b"}[random.Intn(3)], 998+random.Intn(4))
				if random.Intn(2) == 0 {
					wr.Put(key, nil, 0)
				} else {
					wr.DeleteRange(command.NewInterval(key, nil), DeleteOptions{})
				}
			}
		})
		for _, iv := range []command.Interval{all, half} {
			r := command.Range{Interval: iv, Revision: w.s.Revision()}
			listed, _ := w.count(r)
			r.CountOnly, r.Limit = len(counts)%3 == 0, 1
			counts = append(counts, counted{r, listed})
		}
	}
	w.put("k/c", "")
	forget := func() { w.s.rangeCounts.publish(nil, false, w.s.Counts().LiveKeys, w.s.Revision()) }
	check := func(maxSteps int64) {
		t.Helper()
		w.s.countCache = new(countCache)
		for _, iv := range []command.Interval{all, half} {
			w.count(command.Range{Interval: iv, CountOnly: true})
		}
		for _, c := range counts {
			if got, steps := w.count(c.r); got != c.keys || steps > maxSteps {
				t.Errorf("from %s at %d: %d keys in %d steps, want %d", c.r.Interval.Start, c.r.Revision, got, steps, c.keys)
			}
		}
	}
	forget()
	w.put("k/d", "")
	check(keys / 8)

	// With many more changes than keys, it soon gives the history up.
	for range 3 {
		w.putMany("a/", keys)
	}
	for range 100 {
		w.put("a", "")
	}
	forget()
	check(2 * keys)
}
