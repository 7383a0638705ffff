package machine

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// cursor names an unfinished command that was too large for one batch, so that a part of its changes is in the store.
// After a crash that part is undone, and the entry continues at this command.
type cursor struct {
	entry         ident.Position
	command       uint32
	digest        uint64 // the running digest before the command
	hasChangelog  bool   // a changelog record (who changed what) is made of the entry
	changelogBody []byte // the changelog record of what was done before; see changelog.AppendBody
}

const (
	cursorVersion          = 1
	cursorChangelogVersion = 2
)

var cursorKey = store.AppendKey(nil, store.FamilyMeta, "cursor")

// encode returns the stored form: version, index, term, command, digest, changelog record if any, CRC-32C.
func (c cursor) encode() []byte {
	version := byte(cursorVersion)
	if c.hasChangelog {
		version = cursorChangelogVersion
	}
	b := codec.AppendUint64s([]byte{version}, uint64(c.entry.Index), uint64(c.entry.Term))
	b = codec.AppendUint64s(binary.BigEndian.AppendUint32(b, c.command), c.digest)
	return codec.Seal(append(b, c.changelogBody...))
}

// decodeCursor reads the record that names a command interrupted by a crash. Its newer format version ends with the
// entry's changelog record so far. The error is ErrCursor.
func decodeCursor(b []byte) (c cursor, err error) {
	r := codec.Open(b, cursorVersion)
	if c.hasChangelog = r.Newer; c.hasChangelog {
		r = codec.Open(b, cursorChangelogVersion)
	}
	c.entry = ident.Position{Index: ident.Index(r.Uint64()), Term: ident.Term(r.Uint64())}
	c.command, c.digest, c.changelogBody = r.Uint32(), r.Uint64(), bytes.Clone(r.Rest())
	if r.Failed || !c.hasChangelog && len(c.changelogBody) > 0 {
		return cursor{}, fmt.Errorf("%w: %x", ErrCursor, b)
	}
	return c, nil
}
