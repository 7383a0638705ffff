package mvcc

import (
	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// ChangedKeys reads which keys each revision has changed, from a view of a store. It is for readers
// that go through the revisions in ascending order.
type ChangedKeys struct {
	it *pebble.Iterator
	// Unless at is 0, the iterator is on the first change of revision at, and the revisions between
	// done and at have no changes.
	at, done ident.Revision
}

// OpenChangedKeys returns a ChangedKeys over view. The caller closes it before the view.
func OpenChangedKeys(view store.Reader) (*ChangedKeys, error) {
	it, err := view.NewIter(store.FamilyOptions(store.FamilyHistory))
	if err != nil {
		return nil, store.WrapRead("open an iterator over the history", err)
	}
	return &ChangedKeys{it: it}, nil
}

// At calls visit for each change of a revision, in order. key is valid until visit returns. There are
// no changes if the history of the revision was deleted; see Store.Retain.
func (c *ChangedKeys) At(revision ident.Revision, visit func(key []byte, deleted bool)) error {
	ok := c.at > 0
	if !ok || revision <= c.done || revision > c.at { // seeks are expensive, and callers mostly ask for the next revision
		ok = c.it.SeekGE(appendHistoryKey(nil, revision, 0))
	}
	c.at, c.done = 0, revision
	for ; ok; ok = c.it.Next() {
		change, err := changeAt(c.it)
		if err != nil {
			return err
		}
		if change.at.revision != revision {
			c.at = change.at.revision
			break
		}
		visit(change.key, change.deleted)
	}
	return store.WrapRead("read the history", c.it.Error())
}

// Close frees the resources of c.
func (c *ChangedKeys) Close() error {
	return store.WrapRead("read the history", c.it.Close())
}
