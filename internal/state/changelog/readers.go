package changelog

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/storage/store"
)

// Readers are the members that read the changelog, the record of who changed what in each Raft entry. While there is
// one, all members write changelog records. The list is replicated:
//
//	m "notes" 00  ->  version (1 byte: 1) | since (8 BE) | that many readers | crc32c (4 BE)
//
//	reader            member (8 BE) | purpose (1 byte) | lines (8 BE) | length of the chain (1 byte) | chain
type Readers struct {
	Since ident.Index               // records are made of the entries after this one
	List  []command.ChangelogReader // ordered by member and purpose; none has Unregister set
}

var readersKey = store.AppendKey(nil, store.FamilyMeta, "notes")

// With returns the list of members that read the changelog, after r has registered, unregistered, or reported the
// length of its audit file in the entry with the index at. The first reader starts the changelog at that index. The
// receiver does not change.
func (s Readers) With(r command.ChangelogReader, at ident.Index) Readers {
	if len(s.List) == 0 {
		s.Since = at
	}
	i, found := slices.BinarySearchFunc(s.List, r, func(a, b command.ChangelogReader) int {
		return cmp.Or(cmp.Compare(a.Member, b.Member), cmp.Compare(a.Purpose, b.Purpose))
	})
	s.List = slices.Clone(s.List)
	r.Chain = slices.Clone(r.Chain)
	switch {
	case found && r.Unregister:
		s.List = slices.Delete(s.List, i, i+1)
	case found:
		s.List[i] = r
	case !r.Unregister:
		s.List = slices.Insert(s.List, i, r)
	}
	return s
}

// Without returns the readers without those of a member that was removed.
func (s Readers) Without(id ident.MemberID) Readers {
	s.List = slices.DeleteFunc(slices.Clone(s.List), func(r command.ChangelogReader) bool { return r.Member == id })
	return s
}

// Find returns a member's reader for a purpose, if there is one.
func (s Readers) Find(id ident.MemberID, purpose command.ChangelogPurpose) (command.ChangelogReader, bool) {
	for _, r := range s.List {
		if r.Member == id && r.Purpose == purpose {
			return r, true
		}
	}
	return command.ChangelogReader{}, false
}

// Write sets the record of the readers.
func (s Readers) Write(set func(key, value []byte)) {
	b := binary.BigEndian.AppendUint64([]byte{version}, uint64(s.Since))
	for _, r := range s.List {
		b = binary.BigEndian.AppendUint64(b, uint64(r.Member))
		b = append(b, byte(r.Purpose))
		b = binary.BigEndian.AppendUint64(b, r.Lines)
		b = append(append(b, byte(len(r.Chain))), r.Chain...)
	}
	set(readersKey, binary.BigEndian.AppendUint32(b, codec.Checksum(readersKey, b)))
}

// ReadersKey returns the key of the record. The slice is shared and must not be changed.
func ReadersKey() []byte { return readersKey }

// LoadReaders reads from a view of a store which members consume the changelog, each with the length and the hash chain
// of its audit file. The errors are ErrCorrupt and failures of the store.
func LoadReaders(view store.Reader) (Readers, error) {
	value, found, err := store.Get(view, readersKey, "read the members that read the changelog")
	if !found {
		return Readers{}, err
	}
	r := openKeyed(readersKey, value)
	s := Readers{Since: ident.Index(r.Uint64())}
	for r.Left() > 0 && !r.Failed {
		one := command.ChangelogReader{Member: ident.MemberID(r.Uint64()), Purpose: command.ChangelogPurpose(r.Byte())}
		one.Lines, one.Chain = r.Uint64(), r.Bytes(uint64(r.Byte()))
		s.List = append(s.List, one)
	}
	if r.Failed {
		return Readers{}, fmt.Errorf("%w: the record of its readers has %d bytes", ErrCorrupt, len(value))
	}
	return s, nil
}
