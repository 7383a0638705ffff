package mvcc

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// change is a decoded history record. The history has one for each put or delete, in the order of revisions.
type change struct {
	at         historyPos // from the key of the record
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

// readChange decodes the history record with this key, without copying.
func readChange(key, record []byte) (change, error) {
	rev, sub, sound := splitHistoryKey(key)
	c, known := decodeChange(record)
	if !sound || !known {
		return change{}, corrupt("a record of the history at %x is damaged", key)
	}
	c.at = historyPos{rev, sub}
	return c, nil
}

// changeAt is readChange for the position of it.
func changeAt(it *pebble.Iterator) (change, error) {
	record, err := it.ValueAndErr()
	if err != nil {
		return change{}, store.WrapRead("read the history", err)
	}
	return readChange(it.Key(), record)
}

// decodeChange decodes a history record without copying: kind (1) | previous mod revision (8) | length of the key (4) |
// key | KeyValue. Only a put that was overwritten in its own revision has the last part. ok is false if b is malformed.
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
	return &pebble.IterOptions{LowerBound: historyPos{revision: max(first, 0)}.key(), UpperBound: historyPos{revision: last + 1}.key()}
}

// walkHistory calls visit for the history records of the revisions from first to last, in order.
func walkHistory(
	ctx context.Context, r store.Reader, first, last ident.Revision,
	visit func(at historyPos, record []byte) error,
) error {
	steps := 0
	return store.Walk(r, historyBetween(first, last), "read the history", func(key, record []byte) error {
		if steps++; steps%1024 == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
		rev, sub, sound := splitHistoryKey(key)
		if !sound {
			return corrupt("a key of the history has no revision: %x", key)
		}
		return visit(historyPos{rev, sub}, record)
	})
}

// errEnough ends a walk early.
var errEnough = errors.New("the walk has found enough")

// walkChanges calls visit for each put and delete of the revisions from first to last, in order. The change is valid
// until visit returns. If visit returns errEnough, the walk ends without an error.
func walkChanges(ctx context.Context, r store.Reader, first, last ident.Revision, visit func(change) error) error {
	err := walkHistory(ctx, r, first, last, func(at historyPos, record []byte) error {
		c, known := decodeChange(record)
		if !known {
			return corrupt("change %d of revision %d cannot be read", at.sub, at.revision)
		}
		c.at = at
		return visit(c)
	})
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
}

// supersededRow returns the row that the record of a superseded put holds, and the zero Row for other changes.
func (c *change) supersededRow() (Row, error) {
	if len(c.row) == 0 {
		return Row{}, nil
	}
	row, err := DecodeRow(c.row)
	if err != nil || row.Mod != c.at.revision || !bytes.Equal(row.Key(), c.key) {
		return Row{}, corrupt("the history's row of %q at revision %d is not that of its key", c.key, c.at.revision)
	}
	return row, nil
}
