package mvcc

import (
	"context"
	"errors"
	"io"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/storage/store"
)

// allKeys is the interval of all keys.
var allKeys = command.Interval{Shape: command.From}

// openVersions returns an iterator over the versions of the keys in iv.
func openVersions(r store.Reader, iv command.Interval) (*pebble.Iterator, error) {
	lower, upper := bounds(iv)
	it, err := r.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	return it, store.WrapRead("open an iterator over versions of keys", err)
}

// openForLookups returns an iterator over a family for SeekPrefixGE. It uses the Bloom filters of all tables.
func openForLookups(db store.Reader, family byte) (*pebble.Iterator, error) {
	o := store.FamilyOptions(family)
	o.UseL6Filters = true
	it, err := db.NewIter(o)
	return it, store.WrapRead("open an iterator for single keys", err)
}

func closeVersions(it io.Closer) error {
	return store.WrapRead("close an iterator over versions of keys", it.Close())
}

// plainValue returns the row or tombstone at the position of it, in plain form. It is valid until the iterator moves
// or buffer is used again.
func plainValue(it cursor, buffer *[]byte) ([]byte, error) {
	b, err := it.ValueAndErr()
	if err != nil {
		return nil, store.WrapRead("read the value of a key", err)
	}
	return unpacked(b, buffer)
}

// walkVersions calls visit for the versions of the keys in iv, as they would be in a store with this revision and this
// compacted revision: for each key those above compacted, newest first, and then the one that a read at compacted
// finds. prefix is the user key as the store encodes it; at is positioned on the version.
func walkVersions(ctx context.Context, r store.Reader, iv command.Interval, revision, compacted ident.Revision,
	visit func(prefix []byte, mod ident.Revision, at storeCursor) error) error {
	it, err := openVersions(r, iv)
	if err != nil {
		return err
	}
	defer it.Close()
	at := storeCursor{it}
	for ok, n := it.First(), 1; ok; n++ {
		if n%1024 == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
		prefix, mod, sound := splitVersionKey(it.Key())
		if !sound {
			return corrupt("a key of the versions has no revision: %x", it.Key())
		}
		if mod <= revision && (mod > compacted || at.ValueLen() != tombstoneLen) {
			if err := visit(prefix, mod, at); err != nil {
				return err
			}
		}
		if mod <= compacted {
			ok = at.NextPrefix()
		} else {
			ok = it.Next()
		}
	}
	return store.WrapRead("read versions of keys", it.Error())
}

// walkValues calls visit, in key order, for every version that reads from revision compacted up to revision need.
// prefix is the user key as the store encodes it, and value the decompressed KeyValue or a tombstone. Both are valid
// until visit returns.
func walkValues(
	ctx context.Context, r store.Reader, revision, compacted ident.Revision,
	visit func(prefix []byte, mod ident.Revision, value []byte) error,
) error {
	var buffer []byte
	return walkVersions(ctx, r, allKeys, revision, compacted, func(prefix []byte, mod ident.Revision, at storeCursor) error {
		value, err := plainValue(at, &buffer)
		if err != nil {
			return err
		}
		return visit(prefix, mod, value)
	})
}

// EachVersionOf calls visit for the versions of the keys in iv, by key and from new to old. These are all changes after
// the compacted revision, and what a key has held at that revision. key is valid until visit returns. The errors are
// those of visit and ctx, ErrClosed, and failures of the store.
func (v *View) EachVersionOf(ctx context.Context, iv command.Interval, visit func(key []byte, rev ident.Revision, deleted bool) error) error {
	if v.closed.Load() {
		return ErrClosed
	}
	return walkVersions(ctx, v.snapshot, iv, v.revision, v.compacted, func(prefix []byte, mod ident.Revision, at storeCursor) error {
		return visit(UserKey(prefix), mod, at.ValueLen() == tombstoneLen)
	})
}

// Version returns the version of key that was put at revision rev, or the zero Row if there is none.
func (v *View) Version(key []byte, rev ident.Revision) (Row, error) {
	row, err := v.rowAt(key, rev)
	if row.Mod != rev {
		return Row{}, err
	}
	return row, err
}

// PrefixBounds returns the bounds of the store keys of all versions in iv. The archive (the continuous backup) names
// versions by the same prefixes.
func PrefixBounds(iv command.Interval) (first, end []byte) { return bounds(iv) }

// EachKey calls visit for the row that each key in iv had at revision rev, in order. The row is a copy. The errors are
// those of visit and ctx, ErrCompacted, ErrFutureRevision, ErrClosed, and failures of the store.
func (v *View) EachKey(ctx context.Context, iv command.Interval, rev ident.Revision, visit func(Row) error) error {
	rev, err := resolveRevision(rev, v.revision, v.compacted)
	if err != nil {
		return err
	}
	var failed error
	err = v.each(ctx, iv, rev, copyRow, func(row Row) bool {
		failed = visit(row)
		return failed == nil
	})
	return errors.Join(failed, err)
}
