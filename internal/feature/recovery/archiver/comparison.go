package archiver

import (
	"bytes"
	"cmp"
	"fmt"
	"strings"

	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/lease"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// comparison compares the records of a store with those in the archive. Both come in the order of their keys.
type comparison struct {
	next     func() (*archive.Row, bool)
	archived *archive.Row // the next record of the archive; nil after the last

	differences map[byte]int // by family
	first       string       // says what differs first
}

// add compares the next record of the store with the archive's record of that key. Records of the archive with lower keys are
// missing from the store, and count as differences.
func (c *comparison) add(stored *archive.Row) error {
	for c.archived != nil && bytes.Compare(c.archived.Key, stored.Key) < 0 {
		c.differs(nil, c.archived)
	}
	switch {
	case c.archived == nil || !bytes.Equal(c.archived.Key, stored.Key):
		c.differs(stored, nil)
	case !bytes.Equal(c.archived.Record, stored.Record) || stored.Key[0] == store.FamilyVersion && c.archived.At != stored.At:
		c.differs(stored, c.archived)
	default:
		c.archived, _ = c.next()
	}
	return nil
}

// differs counts a difference, and advances in the archive if that has the record. One of the two may be nil.
func (c *comparison) differs(stored, archived *archive.Row) {
	c.differences[cmp.Or(stored, archived).Key[0]]++
	if c.first == "" {
		one, other := describe(stored), describe(archived)
		if one == other {
			other = "another record of it"
		}
		c.first = fmt.Sprintf("the store has %s, and the archive has %s", one, other)
	}
	if archived != nil {
		c.archived, _ = c.next()
	}
}

// result returns an error that says what differs, or nil.
func (c *comparison) result(at ident.Revision) error {
	if c.first == "" {
		return nil
	}
	return fmt.Errorf("%w at revision %d: there are %d differences in keys, %d in leases, and %d in users and roles; the first is that %s", errArchiveDiffers, at,
		c.differences[store.FamilyVersion], c.differences[store.FamilyLease], c.differences[store.FamilyAuth], c.first)
}

// maxDescription is how many bytes of the description of a record are shown: keys may be long.
const maxDescription = 500

// describe names a record for people, without values and passwords.
func describe(r *archive.Row) string {
	if r == nil {
		return "nothing there"
	}
	text := ""
	switch r.Key[0] {
	case store.FamilyVersion:
		text = fmt.Sprintf("key %q of revision %d", mvcc.UserKey(r.Key), r.At)
	case store.FamilyLease:
		text = strings.TrimSuffix(lease.Describe(r.Key, r.Record), ", deadline 0 ns")
	case store.FamilyAuth:
		text = auth.Describe(r.Key, r.Record)
	default:
		text = fmt.Sprintf("the record %q", r.Key)
	}
	return strings.ToValidUTF8(text[:min(len(text), maxDescription)], "")
}
