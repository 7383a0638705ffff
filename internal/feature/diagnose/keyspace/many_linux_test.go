package keyspace

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
)

// firstPage is how long the names of the first page may take.
const firstPage = 100 * time.Millisecond

// The first page of any level takes less than firstPage, however many keys there are, when neither
// the store nor the system has read anything before. A walk over all keys leaves most of those in
// the cache that are read again and again. BROWSE_KEYS sets the number of keys.
func TestManyKeys(t *testing.T) {
	if testing.Short() {
		t.Skip("it has one goroutine")
	}
	keys, many := 100_000, false
	if text := os.Getenv("BROWSE_KEYS"); text != "" {
		var err error
		if keys, err = strconv.Atoi(text); err != nil {
			t.Fatal(err)
		}
		many = true
	}
	w := newFixtureIn(t, vfs.Default, filepath.Join(t.TempDir(), "store"))
	const group = 1000
	value := make([]byte, 100)
	began := time.Now()
	random := rand.NewChaCha8([32]byte{})
	for i, g := range rand.New(random).Perm(keys / group) {
		w.change(func(wr *mvcc.Writer) {
			for k := range group {
				_, _ = random.Read(value[:50])
				wr.Put(fmt.Appendf(nil, "l/%06d:%03d", g, k), value, 0)
			}
		})
		if i%1000 == 999 {
			t.Logf("%d keys after %v", (i+1)*group, time.Since(began).Round(time.Second))
		}
	}
	ctx := context.Background()
	middle := fmt.Appendf(nil, "%06d:500", keys/group/2)
	for _, c := range []struct {
		what string
		l    Level
		want int
	}{
		{"one name for all keys", Level{Delimiter: []byte("/")}, 1},
		{"all keys in one level", Level{Prefix: []byte("l/"), Delimiter: []byte("/")}, 100},
		{"all keys in one level, from the middle on", Level{Prefix: []byte("l/"), Delimiter: []byte("/"), After: middle}, 100},
		{"names of 1000 keys each", Level{Prefix: []byte("l/"), Delimiter: []byte(":")}, 100},
		{"names of 1000 keys each, from the middle on", Level{Prefix: []byte("l/"), Delimiter: []byte(":"), After: middle}, 100},
	} {
		best := time.Hour
		for range 3 {
			w.close()
			forget(t, w.dir)
			w.open()
			began := time.Now()
			v, err := w.kv.View()
			w.must(err)
			c.l.Limit = 100
			names, _, err := (&Source{View: v, Readable: everything}).Names(ctx, c.l)
			best = min(best, time.Since(began))
			w.must(err)
			w.must(v.Close())
			if (len(names) == 0 || many && len(names) != c.want) && !t.Failed() {
				t.Errorf("%s: %d names", c.what, len(names))
			}
		}
		t.Logf("%s: %v", c.what, best.Round(10*time.Microsecond))
		if best > firstPage && many {
			t.Errorf("%s: the first page took %v, and may take %v", c.what, best, firstPage)
		}
	}

	read := func() int64 {
		before := w.db.Metrics().BlockCache.Misses
		for i := range 2000 {
			key := fmt.Appendf(nil, "l/%06d:%03d", i%(keys/group), 7)
			if _, err := w.kv.Range(ctx, command.Range{Interval: command.Interval{Shape: command.Point, Start: key}, KeysOnly: true}); err != nil {
				t.Fatal(err)
			}
		}
		return w.db.Metrics().BlockCache.Misses - before
	}
	cold := read()
	read()
	read()
	warm := read()
	l := Level{Delimiter: []byte("/"), Limit: 1}
	for _, when := range []string{"at first", "again, after a change"} {
		s := w.source(everything)
		names, _, err := s.Names(ctx, l)
		w.must(err)
		began = time.Now()
		w.must(s.Measure(ctx, l, names, func([]Name) error { return nil }))
		t.Logf("the figures of %d keys take %v %s", names[0].Keys, time.Since(began).Round(100*time.Microsecond), when)
		if names[0].Keys != int64(keys/group*group) {
			t.Errorf("%d keys, want %d", names[0].Keys, keys)
		}
		w.must(s.View.Close())
		w.change(put("l/000007:007", "new"))
	}
	after := read()
	t.Logf("2000 reads of the same keys miss the cache %d times at first, %d times later, and %d times after all keys were read", cold, warm, after)
	if many && after > cold/2 {
		t.Error("reading all keys has taken most of the cache")
	}
}

// forget removes the files of a directory from the system's cache.
func forget(t *testing.T, dir string) {
	t.Helper()
	files, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		f, err := os.Open(filepath.Join(dir, file.Name()))
		if err != nil {
			t.Fatal(err)
		}
		if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
			t.Error(err)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
