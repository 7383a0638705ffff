package mvcc

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/storage/store"
)

// A check may take hours. Its view keeps the versions that are deleted meanwhile, and its iterators keep the files that
// merges replace. So it reads in pieces. Each piece has new iterators, and a new view if the old one pins too much.
//
// A change of view reports no false damage. A record is looked up only in the view of the record that names it, with
// the compacted revision and the cursor of that view. Only the totals need one view for the whole store.

const (
	// checkBytes is about how much is read between two pauses. Each record also costs a lookup in the
	// other family, which is counted as lookUpCost bytes.
	checkBytes = 8 << 10
	lookUpCost = 512
	// pieceBytes is about how much is read through one iterator.
	pieceBytes = 256 << 10
)

// openView replaces the checker's view by one of the current store.
func (c *checker) openView() error {
	swept := c.store.sweptBytes() // before the view, which then pins nothing that is counted here
	v, err := c.store.WholeView()
	if err != nil {
		return err
	}
	c.closeView()
	c.view, c.swept = v, swept
	c.views++
	c.newer = Row{} // the versions between it and the next one may have been deleted
	if c.progress, err = readProgress(v.snapshot); err == nil && c.progress.done > v.compacted {
		c.report("deleting has reached revision %d, but the store is compacted only to %d",
			c.progress.done, v.compacted)
	}
	return err
}

func (c *checker) closeView() {
	if c.view != nil {
		_ = c.view.Close() // closing a snapshot once does not fail
	}
}

// pinsTooMuch reports whether the view should be replaced.
func (c *checker) pinsTooMuch() bool {
	return c.MayPin != nil && (c.store.sweptBytes()-c.swept > c.MayPin() || c.store.db.PurgeWaits())
}

// A visitor checks the record on which an iterator stands, and returns how many bytes that has cost.
type visitor func(it *pebble.Iterator) (cost int, err error)

// walk calls visit for each record within bounds, in order.
func (c *checker) walk(bounds *pebble.IterOptions, visit visitor) (err error) {
	for next := bounds.LowerBound; next != nil && err == nil; {
		if c.pinsTooMuch() {
			if err := c.openView(); err != nil {
				return err
			}
		}
		next, err = c.walkPiece(next, bounds.UpperBound, visit)
	}
	return err
}

// walkPiece visits some records, and returns the key of the next one, or nil at the end.
func (c *checker) walkPiece(from, end []byte, visit visitor) (next []byte, err error) {
	const doing = "read the store for its check"
	if c.changes, err = c.view.snapshot.NewIter(store.FamilyOptions(store.FamilyHistory)); err != nil {
		return nil, store.WrapRead(doing, err)
	}
	defer c.changes.Close()
	it, err := c.view.snapshot.NewIter(&pebble.IterOptions{LowerBound: from, UpperBound: end})
	if err != nil {
		return nil, store.WrapRead(doing, err)
	}
	defer it.Close()
	read, enough := 0, false
	for ok := it.First(); ok; ok = it.Next() {
		if enough {
			return bytes.Clone(it.Key()), nil
		}
		cost, err := visit(it)
		if err != nil {
			return nil, err
		}
		read += cost
		if c.read += cost; c.read >= checkBytes {
			if err := c.Pause(c.read); err != nil {
				return nil, err
			}
			c.read, enough = 0, read >= pieceBytes || c.pinsTooMuch()
		}
	}
	return nil, store.WrapRead(doing, it.Error())
}
