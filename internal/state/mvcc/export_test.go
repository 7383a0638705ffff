package mvcc

import (
	"fmt"
	"math/rand"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
)

// From the compacted revision on, EachChange gives each change that was made once, with its number. That holds for
// revisions with and without records of their order, and for keys that changed twice in a revision.
func TestEachChangeHasTheHistory(t *testing.T) {
	describe := func(rev ident.Revision, sub uint32, deleted bool, key []byte, row Row) string {
		if deleted {
			return fmt.Sprintf("%d.%d deletes %q", rev, sub, key)
		}
		return fmt.Sprintf("%d.%d puts %q", rev, sub, row.Encoded)
	}
	r := rand.New(rand.NewSource(1))
	w := newHarness(t, vfs.NewMem(), Options{SpillBytes: 1 << 20})
	const compacted = 20
	var want, got []string
	for round := range 120 {
		if round == 60 {
			w.do((*Writer).KeepOrder)
		}
		for _, e := range w.do(func(wr *Writer) { randomChanges(r, wr) }).Events {
			if e.Revision >= compacted {
				want = append(want, describe(e.Revision, e.Sub, e.Deleted, e.Row.Key(), e.Row))
			}
		}
	}
	w.compact(compacted)
	w.deleteAll()
	v, err := w.s.View()
	if err != nil {
		t.Fatal(err)
	}
	defer v.Close()
	err = v.EachChange(t.Context(), func(c Change) error {
		if c.Revision >= compacted {
			got = append(got, describe(c.Revision, c.Sub, c.Deleted, c.Key, c.Row))
		}
		return nil
	})
	slices.Sort(want)
	slices.Sort(got)
	if err != nil || len(want) == 0 || !slices.Equal(got, want) {
		t.Errorf("%v: the changes are\n%q\nand should be\n%q", err, got, want)
	}
}
