package mvcc

import (
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// undoChanges is the number of changes that Undo reverts in one batch.
const undoChanges = 4096

// Undo reverts every change above revision to, in bounded batches. It is for a command that had committed only part of
// its effects when the process ended. A command never overwrites the versions of earlier revisions, so deleting its own
// versions restores the earlier state. Undo may be interrupted and repeated. Nothing may read or write above the
// revision meanwhile, and no response may have shown anything above it.
//
// onUndo, if not nil, is called for each change with the key, the row that is removed and the row
// that is live again. Either is the zero Row if there is none. onUndo adds to b the writes that
// follow from that. It may be called several times for a key. The rows are valid during the call.
func Undo(db *store.DB, to ident.Revision, onUndo func(b *pebble.Batch, key []byte, gone, back Row) error) error {
	for unmerged := uint64(0); ; {
		bytes, more, err := undoBatch(db, to, onUndo)
		// Taking a change back writes records too. They must not fill the disk before a merge frees both.
		if unmerged += uint64(bytes); err == nil && more && unmerged > db.Free()/4 {
			unmerged, err = 0, db.MergeUnlessFree(db.Free())
		}
		if err != nil {
			return store.WrapRead("take back a command that was interrupted", err)
		}
		if !more {
			return nil
		}
	}
}

// undoBatch deletes up to undoChanges changes above the revision to: their history records, versions and records of sub
// revisions. undone, if not nil, may add writes to the batch for each. It returns the size of the batch, and whether
// changes are left.
func undoBatch(
	db *store.DB, to ident.Revision, undone func(b *pebble.Batch, key []byte, gone, back Row) error,
) (bytes int, more bool, err error) {
	lower := historyPos{revision: to + 1}.key()
	_, upper := store.FamilyBounds(store.FamilyHistory)
	it, err := db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return 0, false, err
	}
	defer it.Close()
	b := db.NewBatch()
	defer b.Close()
	n := 0
	var key []byte
	ok := it.First()
	for ; ok && n < undoChanges && uint64(b.Len()) < db.LevelBytes()/4; ok, n = it.Next(), n+1 {
		c, err := changeAt(it)
		if err != nil {
			return 0, false, err
		}
		if undone != nil {
			if err := reportUndone(db, b, c, undone); err != nil {
				return 0, false, err
			}
		}
		key = appendVersionKey(key[:0], c.key, c.at.revision)
		err = b.Delete(key, nil)
		if !c.deleted { // only puts have records of sub revisions
			err = errors.Join(err, b.Delete(toggleOrderKey(key), nil))
		}
		if err != nil {
			return 0, false, err
		}
	}
	if err := it.Error(); err != nil || n == 0 {
		return 0, false, err
	}
	if ok {
		upper = it.Key()
	}
	if err := b.DeleteRange(lower, upper, nil); err != nil {
		return 0, false, err
	}
	return b.Len(), ok, store.Commit(b)
}

// reportUndone calls undone for a change that is reverted, with the version that goes (rows[0]) and the one that is
// live again (rows[1]). Either is the zero Row if it is a tombstone or does not exist.
func reportUndone(db *store.DB, b *pebble.Batch, c change, undone func(*pebble.Batch, []byte, Row, Row) error) error {
	var rows [2]Row
	for i, at := range [2]ident.Revision{c.at.revision, c.previous} {
		if at == 0 {
			continue
		}
		value, closer, err := db.Get(appendVersionKey(nil, c.key, at))
		if errors.Is(err, pebble.ErrNotFound) && at == c.at.revision {
			continue // an earlier attempt has deleted it
		}
		if err != nil {
			return err
		}
		defer closer.Close()
		if len(value) == tombstoneLen {
			continue
		}
		if value, err = unpackedCopy(value); err == nil {
			rows[i], err = DecodeRow(value)
		}
		if err != nil {
			return corrupt("the row of %q at revision %d is not one: %w", c.key, at, err)
		}
	}
	return undone(b, c.key, rows[0], rows[1])
}
