package changelog

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/storage/store"
)

// Finder finds the changelog record that belongs to a revision. A record says what one Raft entry has changed and at
// whose request. Records are stored by Raft index, so Finder bisects. Error texts call them notes.
type Finder struct {
	it          *pebble.Iterator // nil if there are no records
	first, last ident.Index      // the records are at these indexes and between them
	record      Record           // the last one that was found
}

// OpenFinder returns a Finder, which looks up by revision who made a change, over a view of a store. It notes the Raft
// indexes of the first and the last changelog record, between which Find bisects. The caller closes it before the view.
func OpenFinder(view store.Reader) (*Finder, error) {
	f := &Finder{}
	_, upper := store.FamilyBounds(store.FamilyChangelog)
	it, err := view.NewIter(&pebble.IterOptions{LowerBound: AppendKey(nil, 0), UpperBound: upper})
	if err != nil {
		return nil, store.WrapRead("search the changelog", err)
	}
	for _, end := range []struct {
		move func() bool
		at   *ident.Index
	}{{it.First, &f.first}, {it.Last, &f.last}} {
		if !end.move() {
			return f, errors.Join(store.WrapRead("search the changelog", it.Error()), it.Close())
		}
		n, err := current(it)
		if err != nil {
			return nil, errors.Join(err, it.Close())
		}
		*end.at = n.Position.Index
	}
	f.it = it
	return f, nil
}

func current(it *pebble.Iterator) (Record, error) {
	value, err := it.ValueAndErr()
	if err != nil {
		return Record{}, store.WrapRead("read the changelog", err)
	}
	return Decode(it.Key(), value)
}

// Find returns the changelog record of the Raft entry that changed keys at a revision, and the command that did it. ok
// is false if there is none. Both are valid until the next call. Records are stored by Raft index, so it tries the last
// one found and its successor, and then bisects.
func (f *Finder) Find(revision ident.Revision) (n *Record, c *Command, ok bool, err error) {
	if f.it == nil {
		return nil, nil, false, nil
	}
	if c := f.record.commandAt(revision); c != nil {
		return &f.record, c, true, nil
	}
	if known := f.record.Revision; known > 0 && known < revision { // sequential lookups need only a step
		f.record = Record{}
		if !f.it.Next() {
			return nil, nil, false, store.WrapRead("search the changelog", f.it.Error())
		}
		if f.record, err = current(f.it); err != nil {
			return nil, nil, false, err
		}
		if c := f.record.commandAt(revision); c != nil {
			return &f.record, c, true, nil
		}
	}
	f.record = Record{} // it aliases what the iterator moves away from
	// Revisions grow with the index, but not every entry has a record.
	low, high := f.first, f.last
	for {
		middle := low + (high-low)/2
		if !f.it.SeekGE(AppendKey(nil, middle)) {
			return nil, nil, false, store.WrapRead("search the changelog", f.it.Error())
		}
		if f.record, err = current(f.it); err != nil {
			return nil, nil, false, err
		}
		switch {
		case f.record.Revision < revision && f.record.Position.Index < f.last:
			low = f.record.Position.Index + 1
		case f.record.Revision >= revision && middle > low:
			high = middle
		default:
			c := f.record.commandAt(revision)
			return &f.record, c, c != nil, nil
		}
	}
}

// commandAt returns the command that has changed keys at a revision, or nil.
func (n *Record) commandAt(revision ident.Revision) *Command {
	for i := range n.Commands {
		c := &n.Commands[i]
		if c.Revision == revision {
			return c
		}
		for _, l := range c.Leases {
			if l.Revision == revision {
				return c
			}
		}
	}
	return nil
}

// Cause returns a sentence if the keys of a revision were deleted because c ended a lease, by expiry or revocation.
// Otherwise it is empty.
func (c *Command) Cause(revision ident.Revision) string {
	for _, l := range c.Leases {
		switch {
		case l.Revision != revision:
		case c.Kind == command.KindLeaseExpire:
			return fmt.Sprintf("lease %x has expired", uint64(l.ID))
		default:
			return fmt.Sprintf("lease %x was revoked", uint64(l.ID))
		}
	}
	return ""
}

// Close frees the resources of f.
func (f *Finder) Close() error {
	if f.it == nil {
		return nil
	}
	return store.WrapRead("search the changelog", f.it.Close())
}
