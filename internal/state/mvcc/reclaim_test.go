package mvcc

import (
	"fmt"
	"math/rand"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
)

func (w *harness) space() Space {
	w.t.Helper()
	s, err := w.s.Space()
	if err != nil {
		w.t.Fatal(err)
	}
	return s
}

func (w *harness) reclaim() {
	w.t.Helper()
	if err := w.s.Reclaim(w.t.Context()); err != nil {
		w.t.Fatal(err)
	}
}

// The size in use includes history until it is compacted, also after a restart. Reclaim then frees
// its space, although most versions of the store stay.
func TestSizes(t *testing.T) {
	if testing.Short() {
		t.Skip("it has one goroutine")
	}
	for _, restart := range []bool{false, true} {
		w := newHarness(t, vfs.NewMem(), Options{})
		for i := range 500 {
			w.put(fmt.Sprint("small", i), "x")
		}
		noise, value := rand.New(rand.NewSource(1)), make([]byte, 50_000)
		for i := range 100 {
			noise.Read(value)
			w.put(fmt.Sprint("large", i%10), string(value))
		}
		if restart {
			w.close(true)
			w.open()
		} else if err := w.db.Flush(); err != nil {
			t.Fatal(err)
		}
		w.reclaim()
		if s := w.s.Sizes(); s.Live > 600_000 || s.InUse < 4_900_000 || s.InUse < s.Disk*9/10 || w.space().Due {
			t.Errorf("with 5 MB of history: %+v, wasteful: %v", s, w.space().Due)
		}
		view, err := w.s.View()
		if err != nil {
			t.Fatal(err)
		}
		w.compact(w.s.Revision())
		w.deleteAll()
		if s := w.s.Sizes(); s.InUse > 700_000 || !w.space().Due {
			t.Errorf("after the compaction: %+v, wasteful: %v", s, w.space().Due)
		}
		w.reclaim() // the deletions reach the last level while the view keeps their rows
		if s := w.space(); s.Pinned < 4_000_000 || s.Due {
			t.Errorf("beside a view: %+v", s)
		}
		if err := view.Close(); err != nil || !w.space().Due {
			t.Errorf("after the view: %+v, %v", w.space(), err)
		}
		w.reclaim()
		// Pebble removes a replaced table when its own background work has released it.
		for end := time.Now().Add(20 * time.Second); w.db.Usage() > 700_000 && time.Now().Before(end); {
			time.Sleep(time.Millisecond)
		}
		if files := w.db.Usage(); files > 700_000 || w.space().Due {
			t.Errorf("after Reclaim the files have %d bytes, wasteful: %v", files, w.space().Due)
		}
		w.check()
	}
}

// The garbage of long keys is several times the size of their rows, and is measured so.
func TestGarbageOfLongKeys(t *testing.T) {
	w := newHarness(t, vfs.NewMem(), Options{})
	key := make([]byte, 1000)
	for i := range int64(2000) {
		rand.New(rand.NewSource(i / 2)).Read(key)
		w.put(string(key), "x")
	}
	w.compact(w.s.Revision())
	if rows, s := 1000*int64(len(key)), w.space(); s.Garbage < 3*rows || s.Garbage > 5*rows {
		t.Errorf("after %d bytes of rows were compacted: %+v", rows, s)
	}
}

// The sums of replaced rows stay few, and close to the exact ones.
func TestReplacedBytes(t *testing.T) {
	random := rand.New(rand.NewSource(1))
	var r replacedBytes
	exact := []int64{0}
	for rev := 1; rev < 200_000; rev++ {
		bytes := random.Int63n(1000)
		if random.Intn(20_000) == 0 {
			bytes = 50 << 20
		}
		exact = append(exact, exact[rev-1]+bytes)
		r.add(ident.Revision(rev), bytes)
		at := random.Intn(rev + 1)
		garbage, history := r.split(ident.Revision(at))
		if garbage+history != exact[rev] || garbage > exact[at] || exact[at]-garbage > exact[rev]/25+1000 || len(r.sums) > 5*replacedSums {
			t.Fatalf("at %d of %d: %d and %d of %d sums; want %d of %d", at, rev, garbage, history, len(r.sums), exact[at], exact[rev])
		}
	}
}
