package mvcc

import (
	"errors"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
)

// DropNames deletes what only backups need. A reader of the changes then learns that they are gone.
func TestDropNames(t *testing.T) {
	for name, c := range map[string]struct {
		owner RetainOwner
		first ident.Revision // whose history stays
	}{"only backups": {ForBackups, 30}, "the audit": {ForAudit, 21}, "the archive": {ForArchive, 20}} {
		w := newHarness(t, vfs.NewMem(), Options{})
		for i := range 40 {
			w.put(fmt.Sprint("k", i%3), "v")
		}
		w.s.Retain(c.owner, 20)
		w.s.Retain(ForBackups, 5)
		w.compact(30)
		w.deleteAll()
		if err := HasHistory(w.s.db, 5); err != nil || !w.s.HasNames() {
			t.Fatalf("%s: the names are not kept: %v", name, err)
		}
		if err := w.s.DropNames(); err != nil || w.s.HasNames() {
			t.Fatalf("%s: the names stay: %v", name, err)
		}
		for since := ident.Revision(5); since < 35; since++ {
			changes := 0
			err := ChangedSince(t.Context(), w.s.db, since, since+1, func(_, _ []byte) error {
				changes++
				return nil
			})
			if gone := since+1 < c.first; errors.Is(err, ErrHistoryGone) != gone || !gone && changes == 0 {
				t.Errorf("%s: revision %d has %d records, %v", name, since+1, changes, err)
			}
		}
		w.check()
	}
}
