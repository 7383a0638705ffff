package mvcc

import (
	"bytes"
	"fmt"
	"math/rand"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// Gets that share an iterator have the answers of single ones, in any order of keys and revisions.
func TestGetsOfATransaction(t *testing.T) {
	w := newHarness(t, vfs.NewMem(), Options{RowCacheBytes: -1})
	random := rand.New(rand.NewSource(1))
	randomKey := func() command.Interval {
		return command.NewInterval([]byte("k"+strings.Repeat("\x00", random.Intn(3))+strings.Repeat("a", random.Intn(4))), nil)
	}
	for i := range 60 {
		if key := randomKey(); i%3 == 2 {
			w.deleteIn(key)
		} else {
			w.put(string(key.Start), fmt.Sprint(i))
		}
		if i%25 == 24 { // the versions are in several tables and a memtable
			w.close(true)
			w.open()
		}
	}
	view, err := w.s.View()
	if err != nil {
		t.Fatal(err)
	}
	defer view.Close()
	release, err := view.ReadMany(t.Context(), func(r Reader) error {
		for range 500 {
			get := command.Range{Interval: randomKey(), Revision: ident.Revision(random.Int63n(int64(view.Revision()) + 1))}
			got, err := r.Range(get)
			want, errAlone := view.Range(t.Context(), get)
			if err != nil || errAlone != nil || !bytes.Equal(got.Body, want.Body) {
				t.Fatalf("%q at %d is %q (%v), and alone %q (%v)", get.Interval.Start, get.Revision, got.Body, err, want.Body, errAlone)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	release()
}
