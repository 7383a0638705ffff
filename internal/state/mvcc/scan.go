package mvcc

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/ident"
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
}

// stepsBeforeSeek is how many versions a scan steps over before it seeks. A step costs a tenth of a seek.
const stepsBeforeSeek = 4

func (s *scan) first() bool { return s.skipInvisible(s.it.First()) }

// next moves to the following key. NextPrefix of the cursor tries single steps before it seeks.
func (s *scan) next() bool { return s.skipInvisible(s.it.NextPrefix()) }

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
			return s.fail(corrupt("a key of the versions has no revision: %x", s.it.Key()))
		}
		if rev > s.rev {
			valid = s.older(prefix)
			continue
		}
		s.prefix, s.mod = prefix, rev
		if s.it.ValueLen() != tombstoneLen {
			return true
		}
		valid = s.it.NextPrefix()
	}
	return false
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
func (s *scan) last() bool { return s.skipInvisibleBack(s.it.Last()) }
func (s *scan) prev() bool { return s.skipInvisibleBack(s.it.SeekLT(s.prefix)) }

// skipInvisibleBack moves backwards to the first key that existed at s.rev, onto its version at that revision, and
// reports whether there is one. valid says whether the iterator is on a record now. That is a key's oldest version,
// because versions sort newest first.
func (s *scan) skipInvisibleBack(valid bool) bool {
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
		valid = s.it.SeekLT(s.prefix)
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
