package mvcc

import (
	"encoding/binary"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/ident"
)

// change is a decoded history record. The history has one for each put or delete, in the order of revisions.
type change struct {
	deleted    bool
	superseded bool // the key changes again in the same revision
	// previous is the mod revision of the version that was live before this revision, 0 if there was none
	previous ident.Revision
	key      []byte
	// row is the encoded row of a superseded put, because the store has only one version of a key per revision.
	row []byte
}

const (
	changePut        = 1
	changeDelete     = 2
	changeSuperseded = 0x80
)

// changeHead is the length of the fields before the key.
const changeHead = 1 + 8 + 4

// appendChange appends the record of c: kind, previous revision, length of the key, key, row.
func appendChange(dst []byte, c change) []byte {
	k := byte(changePut)
	if c.deleted {
		k = changeDelete
	}
	if c.superseded {
		k |= changeSuperseded
	}
	dst = append(dst, k)
	dst = binary.BigEndian.AppendUint64(dst, uint64(c.previous))
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(c.key)))
	dst = append(dst, c.key...)
	return append(dst, c.row...)
}

// changeAt decodes the history record at the position of it, without copying.
func changeAt(it *pebble.Iterator) (rev ident.Revision, c change, err error) {
	rev, _, sound := splitHistoryKey(it.Key())
	value, err := it.ValueAndErr()
	if err != nil {
		return 0, change{}, err
	}
	c, known := decodeChange(value)
	if !sound || !known {
		return 0, change{}, corrupt("a record of the history at %x is damaged", it.Key())
	}
	return rev, c, nil
}

// decodeChange decodes a history record without copying.
func decodeChange(b []byte) (c change, ok bool) {
	if len(b) < changeHead {
		return change{}, false
	}
	switch b[0] &^ changeSuperseded {
	case changePut:
	case changeDelete:
		c.deleted = true
	default:
		return change{}, false
	}
	c.superseded = b[0]&changeSuperseded != 0
	c.previous = ident.Revision(binary.BigEndian.Uint64(b[1:]))
	n := binary.BigEndian.Uint32(b[9:])
	if c.previous < 0 || n == 0 || uint64(n) > uint64(len(b)-changeHead) {
		return change{}, false
	}
	c.key, c.row = b[changeHead:changeHead+n], b[changeHead+n:]
	if inline := c.superseded && !c.deleted; inline != (len(c.row) > 0) {
		return change{}, false
	}
	return c, true
}

// historyBetween returns the bounds of the history records of the revisions from first to last.
func historyBetween(first, last ident.Revision) *pebble.IterOptions {
	return &pebble.IterOptions{LowerBound: historyPos{revision: first}.key(), UpperBound: historyPos{revision: last + 1}.key()}
}
