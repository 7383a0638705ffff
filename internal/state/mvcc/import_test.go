package mvcc

import (
	"errors"
	"fmt"
	"math/rand"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sync/errgroup"

	"holdfast/internal/storage/store"
)

// An import writes the records that the commands would have written, wherever its buffers and tables end.
func TestImportWritesWhatCommandsWrite(t *testing.T) {
	r := rand.New(rand.NewSource(1))
	source := newHarness(t, vfs.NewMem(), Options{})
	source.do(func(wr *Writer) { wr.KeepOrder() })
	var changes []Change
	add := func(e Event) {
		changes = append(changes, Change{Revision: e.Revision, Sub: e.Sub, Key: e.Row.Key(), Deleted: e.Deleted, Row: e.Row})
	}
	for range 10 {
		for _, p := range randomHistory(t, source, r, 30) {
			add(p.Event)
		}
		for _, e := range source.do(func(wr *Writer) { putSimilarKeys(wr, r) }).Events {
			add(e)
		}
	}
	ofKeys := func(key []byte) bool { return store.ClassOf(key[0]) == store.ClassKeys }
	want := source.records(ofKeys)

	for _, revisionsPerBuffer := range []int{7, 100, len(changes)} {
		t.Run(fmt.Sprint(revisionsPerBuffer), func(t *testing.T) {
			w := newHarness(t, vfs.NewMem(), Options{})
			importer := NewImporter(w.db, 1, new(errgroup.Group))
			for _, c := range changes {
				var err error
				if c.Revision > importer.last && int(c.Revision)%revisionsPerBuffer == 0 {
					err = importer.flush()
				}
				if err := errors.Join(err, importer.Add(c)); err != nil {
					t.Fatal(err)
				}
			}
			counts, err := importer.Finish(t.Context(), func(Row) error { return nil })
			if err := errors.Join(err, importer.Close()); err != nil {
				t.Fatal(err)
			}
			if counts != source.s.Counts() {
				t.Errorf("the counts are %+v, want %+v", counts, source.s.Counts())
			}
			if w.records(ofKeys) != want {
				t.Error("the records differ from those of the commands")
			}
		})
	}
}

// putSimilarKeys puts keys that are hard to sort in words of eight bytes: they begin alike, and end in zero bytes.
func putSimilarKeys(wr *Writer, r *rand.Rand) {
	for range 200 {
		key := []byte("a long, shared start"[:1+r.Intn(3)*8])
		for range r.Intn(4) {
			key = append(key, []byte{0, 0, 1, 0xff}[r.Intn(4)])
		}
		wr.Put(append(key, make([]byte, r.Intn(12))...), []byte("value"), 0)
	}
}
