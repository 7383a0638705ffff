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

func point(key string) command.Range {
	return command.Range{Interval: command.NewInterval([]byte(key), nil)}
}

// value returns the latest value of key, or "-" if it is absent.
func (w *harness) value(key string) string {
	w.t.Helper()
	a, err := w.s.Range(context.Background(), point(key))
	if err != nil {
		w.t.Fatal(err)
	}
	r := decodeAnswer(w.t, a)
	if len(r.Kvs) == 0 {
		return "-"
	}
	return string(r.Kvs[0].Value)
}

// A reader that is stopped between reading and filling the cache does not add an outdated row, or
// an outdated absence (mvcc.V3).
func TestReaderHeldBeforeFill(t *testing.T) {
	for _, before := range []string{"-", "old"} {
		for _, after := range []string{"-", "new"} {
			t.Run(before+" to "+after, func(t *testing.T) {
				w := newHarness(t, vfs.NewMem(), Options{})
				if before != "-" {
					w.put("k", before)
				}
				w.close(true)
				w.open() // with an empty cache
				w.s.hooks.found = func() {
					w.s.hooks.found = nil
					if after != "-" {
						w.put("k", after)
					} else {
						w.do(func(wr *Writer) { wr.DeleteRange(command.NewInterval([]byte("k"), nil), DeleteOptions{}) })
					}
				}
				if got := w.value("k"); got != before {
					t.Fatalf("the held reader sees %q, want %q", got, before)
				}
				if got := w.value("k"); got != after {
					t.Fatalf("the next reader sees %q, want %q", got, after)
				}
			})
		}
	}
}

// After Prefetch the row cache answers like the store for keys that exist, are deleted, or never
// existed.
func TestPrefetch(t *testing.T) {
	w := newHarness(t, vfs.NewMem(), Options{})
	w.put("changed", "old")
	w.put("changed", "new")
	w.put("deleted", "old")
	w.do(func(wr *Writer) { wr.DeleteRange(command.NewInterval([]byte("deleted"), nil), DeleteOptions{}) })
	w.close(true)
	w.open() // with an empty cache
	keys := [][]byte{[]byte("absent"), []byte("changed"), []byte("deleted")}
	if err := w.s.Prefetch(keys); err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{"-", "new", "-"} {
		r := point(string(keys[i]))
		a, known := w.s.CachedRange(&r)
		if !known {
			t.Errorf("the cache does not know %q", keys[i])
			continue
		}
		got := "-"
		if kvs := decodeAnswer(t, a).Kvs; len(kvs) > 0 {
			got = string(kvs[0].Value)
		}
		if got != want {
			t.Errorf("the cache says that %q is %q, want %q", keys[i], got, want)
		}
	}
}

// A row that is written while Prefetch is stopped between reading and filling the cache is not replaced
// by what Prefetch has read (mvcc.V3).
func TestPrefetchHeldBeforeFill(t *testing.T) {
	w := newHarness(t, vfs.NewMem(), Options{})
	w.put("k", "old")
	w.close(true)
	w.open()
	w.s.hooks.found = func() {
		w.s.hooks.found = nil
		w.put("k", "new")
	}
	if err := w.s.Prefetch([][]byte{[]byte("k")}); err != nil {
		t.Fatal(err)
	}
	if got := w.value("k"); got != "new" {
		t.Errorf("the next reader sees %q, want %q", got, "new")
	}
}

// A reader that comes while the applier is stopped between updating the cache and publishing sees
// the old state only (mvcc.V2): neither the rows and deletes that the cache already has, nor the
// new revision.
func TestApplierHeldBeforePublish(t *testing.T) {
	w := newHarness(t, vfs.NewMem(), Options{})
	w.put("changed", "old")
	w.put("deleted", "old")
	held := false
	look := func() {
		held = true
		for key, want := range map[string]string{"changed": "old", "deleted": "old", "created": "-"} {
			if got := w.value(key); got != want {
				t.Errorf("%s is %q while the applier is held, want %q", key, got, want)
			}
		}
		if got := w.s.Revision(); got != 3 {
			t.Errorf("revision %d while the applier is held, want 3", got)
		}
		v, err := w.s.View()
		if err != nil {
			t.Fatal(err)
		}
		defer v.Close()
		if row, ok := v.Reader(context.Background()).Get([]byte("deleted")); !ok || string(row.Value()) != "old" || v.Revision() != 3 {
			t.Errorf("a view sees %+v at %d while the applier is held", row, v.Revision())
		}
	}
	w.s.hooks.cached = look
	w.do(func(wr *Writer) {
		wr.Put([]byte("changed"), []byte("new"), 0)
		wr.Put([]byte("created"), []byte("new"), 0)
		wr.DeleteRange(command.NewInterval([]byte("deleted"), nil), DeleteOptions{})
	})
	w.s.hooks.cached = nil
	if !held {
		t.Fatal("the applier was not held")
	}
	for key, want := range map[string]string{"changed": "new", "deleted": "-", "created": "new"} {
		if got := w.value(key); got != want {
			t.Errorf("%s is %q after publishing, want %q", key, got, want)
		}
	}
}

// The cache stays within its bound and never returns anything but the latest version, under random
// reads and writes.
func TestCacheIsBoundedAndTrue(t *testing.T) {
	if testing.Short() {
		t.Skip("it has one goroutine")
	}
	const size = 1 << 20
	r := rand.New(rand.NewSource(1))
	c := newRowCache(size)
	truth := map[string]string{}
	hits := 0
	rows := func() (n int64) {
		for i := range c.shards {
			for _, p := range c.shards[i].mu.index {
				if !p.absent() {
					n++
				}
			}
		}
		return n
	}
	for rev := ident.Revision(2); rev < 60_000; rev++ {
		if rev%1000 == 0 && c.rows.Load() != rows() {
			t.Fatalf("revision %d: the cache counts %d rows and has %d", rev, c.rows.Load(), rows())
		}
		key := fmt.Sprintf("key-%d", int(r.ExpFloat64()*2000))
		if r.Intn(3) == 0 {
			row := make([]byte, r.Intn(300))
			r.Read(row)
			if len(row) > 0 {
				row[0] = tagKey // as every row that is not packed
			}
			if r.Intn(200) == 0 {
				row = make([]byte, 100<<10) // too large to be cached
			}
			if r.Intn(5) == 0 {
				row = nil
			}
			truth[key] = string(row)
			if row == nil {
				delete(truth, key)
			}
			c.update(hashKey([]byte(key)), key, row, rev, r.Intn(2) == 0)
			continue
		}
		b, known := c.get([]byte(key), rev, unpackedCopy)
		want, exists := truth[key]
		if known {
			hits++
			if (b == nil) != !exists && len(want) > 0 || string(b) != want {
				t.Fatalf("revision %d: the cache has %d bytes of %s, want %d", rev, len(b), key, len(want))
			}
		} else if exists {
			c.fill([]byte(key), []byte(want), rev, rev)
		} else {
			c.fill([]byte(key), nil, 0, rev)
		}
	}
	if hits < 1000 {
		t.Errorf("%d hits are too few for the test to mean anything", hits)
	}
	held := 0
	for i := range c.shards {
		for _, b := range c.shards[i].mu.chunks {
			held += cap(b.bytes)
		}
		held += len(c.shards[i].mu.index) * cacheIndexEntryBytes
	}
	if held > size*5/4 {
		t.Errorf("the cache holds %d bytes, its bound is %d", held, size)
	}
	c.clear(60_000)
	if n := c.rows.Load(); n != 0 {
		t.Errorf("the cleared cache counts %d rows", n)
	}
	if _, known := c.get([]byte("key-1"), 60_000, unpackedCopy); known {
		t.Error("the cleared cache knows something")
	}
	c.fill([]byte("key-1"), []byte("x"), 59_000, 59_999)
	if _, known := c.get([]byte("key-1"), 60_000, unpackedCopy); known {
		t.Error("a reader from before the clearing has filled the cache")
	}
}

// The applier searches the store for a new key only while the cache lacks a live key.
func TestWholeCacheKnowsNewKeys(t *testing.T) {
	w := newHarness(t, vfs.NewMem(), Options{})
	searches := func(key string) (searched bool) {
		wr := w.s.Begin(w.b, nil)
		defer wr.Discard()
		if _, ok := wr.Get([]byte(key)); ok {
			t.Fatalf("%s is there", key)
		}
		return wr.pointIter != nil
	}
	w.put("a", "1")
	w.put("b", "1")
	if searches("c") {
		t.Error("a new key was looked for although the cache has all keys")
	}
	w.close(true)
	w.open()
	w.value("a")
	if !searches("c") {
		t.Error("a new key was not looked for although the cache lacks one that is there")
	}
	w.value("b")
	if searches("d") {
		t.Error("a new key was looked for although the cache has all keys again")
	}
	w.do(func(wr *Writer) { wr.DeleteRange(command.NewInterval([]byte("a"), nil), DeleteOptions{}) })
	if searches("a") {
		t.Error("a deleted key was looked for")
	}
}

// Without a row cache every put searches for the version that it replaces. It finds the right version despite
// flushes, compactions and restarts; play compares it with the model.
func TestOldVersionsAreFoundWhereverTheyAre(t *testing.T) {
	if testing.Short() {
		t.Skip("it has one goroutine")
	}
	for seed := range int64(2) {
		r := rand.New(rand.NewSource(seed))
		w, m := newHarness(t, vfs.NewMem(), Options{RowCacheBytes: -1, StepChanges: 3}), newModel()
		for range 200 {
			w.play(r, m)
			switch r.Intn(30) {
			case 0, 1, 2:
				if err := w.db.Flush(); err != nil {
					t.Fatal(err)
				}
			case 3, 4, 5, 6:
				if _, err := w.s.CompactStep(nil); err != nil {
					t.Fatal(err)
				}
			case 7:
				w.close(true)
				w.open()
			}
		}
		w.check()
	}
}
