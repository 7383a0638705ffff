package mvcc

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/storage/store"
)

// A version of a key is stored under the key's prefix and its revision, newest first. Its value is a row (an encoded
// KeyValue, packed if it is compressed) or a tombstone, which marks a delete and is recognised by its length.

// cursor is what a scan reads from: an iterator over the store, or over a batch and the store below it.
type cursor interface {
	First() bool
	Last() bool
	SeekGE(key []byte) bool
	SeekLT(key []byte) bool
	Next() bool
	NextPrefix() bool
	Key() []byte
	ValueLen() int // in the form in which it is stored, and without reading it
	ValueAndErr() ([]byte, error)
	Steps() int // see store.Steps
	Error() error
	Close() error
}

// storeCursor is the cursor over the store.
type storeCursor struct{ *pebble.Iterator }

// NextPrefix replaces Pebble's method, which may hide a failed read.
func (c storeCursor) NextPrefix() bool { return store.NextPrefix(c.Iterator) }

// ValueLen returns the length of the value without fetching it.
func (c storeCursor) ValueLen() int {
	v := c.LazyValue()
	return v.Len()
}

// Steps implements cursor.
func (c storeCursor) Steps() int { return store.Steps(c.Iterator) }

// scan iterates over the keys within the bounds of its cursor as they were at revision rev. It
// yields one version per key and no tombstones.
type scan struct {
	it      cursor
	rev     ident.Revision
	prefix  []byte         // prefix of the current key, valid until the scan moves
	mod     ident.Revision // mod revision of the current version
	seek    []byte
	key     []byte // copy of the prefix that the scan moves away from
	plain   []byte // the current row, if it is stored in packed form
	failure error
	skipper *skipper // nil if the scan steps over all deleted keys
}

// newScan returns a scan at rev, which must be published, of an iterator that openVersions has opened for iv.
func (s *Store) newScan(it *pebble.Iterator, iv command.Interval, rev ident.Revision) *scan {
	sc := &scan{it: storeCursor{it}, rev: rev}
	if iv.Shape != command.Point {
		lower, upper := bounds(iv)
		sc.skipper = s.newSkipper(lower, upper, rev)
	}
	return sc
}

// setBounds gives other bounds to a scan of the store, which loses its position.
func (s *scan) setBounds(lower, upper []byte) {
	s.it.(storeCursor).SetBounds(lower, upper)
	if s.skipper != nil {
		s.skipper.lower, s.skipper.upper = lower, upper
	}
}

// setRevision moves a scan of the store to another published revision, whose versions its iterator must have. The scan
// loses its position.
func (s *scan) setRevision(rev ident.Revision) {
	s.rev = rev
	if s.skipper != nil {
		s.skipper.rev = rev
	}
}

// stepsBeforeSeek is how many versions a scan steps over before it seeks. A step costs a tenth of a seek.
const stepsBeforeSeek = 4

func (s *scan) first() bool { return s.skipInvisible(s.firstRecord()) }

// next moves to the following key.
func (s *scan) next() bool {
	if s.skipper.watching() {
		return s.skipInvisible(s.nextRecord())
	}
	return s.skipInvisible(s.it.NextPrefix())
}

// firstRecord moves the cursor to the newest version of the first key that is not known to be absent.
func (s *scan) firstRecord() bool {
	if k := s.skipper; k != nil {
		if to := k.skip(s.it, k.lower, false); to != nil {
			return s.it.SeekGE(to)
		}
	}
	return s.it.First()
}

// nextRecord is firstRecord for the keys after the cursor's. NextPrefix tries single steps before it seeks.
func (s *scan) nextRecord() bool {
	if k := s.skipper; k.due() {
		key := s.it.Key()
		k.bound = append(append(k.bound[:0], key[:store.Split(key)]...), 0) // the prefix of the next possible key
		if to := k.skip(s.it, k.bound, false); to != nil {
			return s.it.SeekGE(to)
		}
	}
	return s.it.NextPrefix()
}

// find moves to the version of prefix at rev, and reports whether the key existed then.
func (s *scan) find(prefix []byte) bool {
	s.seek = appendSuffix(append(s.seek[:0], prefix...), s.rev)
	return s.skipInvisible(s.it.SeekGE(s.seek)) && bytes.Equal(s.prefix, prefix)
}

// skipInvisible moves forward to the first version that a read at s.rev sees, past newer versions and deleted keys, and
// reports whether there is one. valid says whether the iterator is on a record now.
func (s *scan) skipInvisible(valid bool) bool {
	for valid {
		prefix, rev, ok := splitVersionKey(s.it.Key())
		if !ok {
			valid = s.fail(corrupt("a key of the versions has no revision: %x", s.it.Key()))
			break // the run must end on every path
		}
		if rev > s.rev {
			valid = s.older(prefix)
			continue
		}
		s.prefix, s.mod = prefix, rev
		if s.it.ValueLen() != tombstoneLen {
			break
		}
		valid = s.nextRecord()
	}
	if s.skipper.watching() {
		s.skipper.endRun(s, valid, false)
	}
	return valid
}

// older skips the versions of the current key (prefix) that are newer than s.rev, which may lead to the next key. It
// tries a few steps before a seek, and reports whether the iterator is still on a record.
func (s *scan) older(prefix []byte) bool {
	s.key = append(s.key[:0], prefix...)
	for range stepsBeforeSeek {
		if !s.it.Next() {
			return false
		}
		prefix, rev, ok := splitVersionKey(s.it.Key())
		if !ok || rev <= s.rev || !bytes.Equal(prefix, s.key) {
			return true
		}
	}
	s.seek = appendSuffix(append(s.seek[:0], s.key...), s.rev)
	return s.it.SeekGE(s.seek)
}

// last moves to the last key, and prev to the key before the current one.
func (s *scan) last() bool { return s.skipInvisibleBack(s.lastRecord()) }
func (s *scan) prev() bool { return s.skipInvisibleBack(s.prevRecord()) }

// lastRecord moves the cursor to the oldest version of the last key that is not known to be absent.
func (s *scan) lastRecord() bool {
	if k := s.skipper; k != nil {
		if to := k.skip(s.it, k.upper, true); to != nil {
			return s.it.SeekLT(to)
		}
	}
	return s.it.Last()
}

// prevRecord is lastRecord for the keys before the current one.
func (s *scan) prevRecord() bool {
	if k := s.skipper; k.due() {
		if to := k.skip(s.it, s.prefix, true); to != nil {
			return s.it.SeekLT(to)
		}
	}
	return s.it.SeekLT(s.prefix)
}

// skipInvisibleBack moves backwards to the first key that existed at s.rev, onto its version at that revision, and
// reports whether there is one. valid says whether the iterator is on a record now. That is a key's oldest version,
// because versions sort newest first.
func (s *scan) skipInvisibleBack(valid bool) bool {
	found := s.findVisibleBack(valid)
	if s.skipper != nil {
		s.skipper.endRun(s, found, true)
	}
	return found
}

func (s *scan) findVisibleBack(valid bool) bool {
	for valid {
		prefix, rev, ok := splitVersionKey(s.it.Key())
		if !ok {
			return s.fail(corrupt("a key of the versions has no revision: %x", s.it.Key()))
		}
		s.key = append(s.key[:0], prefix...)
		s.prefix = s.key
		if rev <= s.rev {
			s.seek = appendSuffix(append(s.seek[:0], s.prefix...), s.rev)
			if !s.it.SeekGE(s.seek) {
				return s.fail(corrupt("the versions of %q changed during a read", UserKey(s.prefix)))
			}
			if s.it.ValueLen() != tombstoneLen {
				_, s.mod, _ = splitVersionKey(s.it.Key())
				return true
			}
		}
		valid = s.prevRecord()
	}
	return false
}

func (s *scan) fail(err error) bool {
	s.failure = err
	return false
}

// err returns the error that ended the scan, or nil if the scan reached the end of its bounds.
func (s *scan) err() error {
	if s.failure != nil {
		return s.failure
	}
	return store.WrapRead("read versions of keys", s.it.Error())
}

// encoded returns the current row as it is stored. It is valid until the scan moves.
func (s *scan) encoded() ([]byte, error) {
	b, err := s.it.ValueAndErr()
	return b, store.WrapRead("read the value of a key", err)
}

// row decodes the current row. It is valid until the scan moves.
func (s *scan) row() (Row, error) {
	b, err := plainValue(s.it, &s.plain)
	if err != nil {
		return Row{}, err
	}
	return decodeVersion(b, UserKey(s.prefix), s.mod)
}
