package mvcc

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/radix"
	"holdfast/internal/storage/store"
)

// An importBuffer is full at importBytes of rows, or at importChanges.
const (
	importBytes   = 24 << 20
	importChanges = 1 << 17
)

// importBuffer holds the changes of consecutive, whole revisions, and turns them into records of the store. It has no
// pointer per change.
//
// Use: add the changes, call sort and link, and then the three write methods, which may run at the same time.
type importBuffer struct {
	data    []byte // the row of each put, and the key of each delete
	changes []bufferedChange
	sorted  []sortedChange // in the order of the store: by key, and the newest first
}

type bufferedChange struct {
	revision ident.Revision
	previous ident.Revision // as in change
	at       int            // in data
	length   uint32         // in data
	keyAt    uint32         // counts from at
	keyLen   uint32
	sub      uint32 // as the source has numbered it
	number   uint32 // among the imported changes of the revision; below sub if the source has compacted some

	deleted    bool
	creates    bool // it is version 1 of its key
	superseded bool
}

// sortedChange stands for changes[index]. word is the part of its key that is being sorted by.
type sortedChange struct {
	word  uint64
	index int
}

// newImportBuffer reserves all memory, with some room for the rest of the last revision. What stays unused is not
// resident, and growing would copy it several times.
func newImportBuffer() *importBuffer {
	return &importBuffer{
		data:    make([]byte, 0, importBytes+importBytes/8),
		changes: make([]bufferedChange, 0, importChanges+importChanges/8),
	}
}

func (b *importBuffer) full() bool {
	return len(b.data) >= importBytes || len(b.changes) >= importChanges
}

func (b *importBuffer) reset() { b.data, b.changes = b.data[:0], b.changes[:0] }

func (b *importBuffer) keyOf(c *bufferedChange) []byte { return b.data[c.at+int(c.keyAt):][:c.keyLen] }
func (b *importBuffer) rowOf(c *bufferedChange) []byte { return b.data[c.at:][:c.length] }

// add adds a copy of c.
func (b *importBuffer) add(c *Change) {
	added := bufferedChange{revision: c.Revision, at: len(b.data), keyLen: uint32(len(c.Key)), sub: c.Sub, deleted: c.Deleted}
	if c.Deleted {
		b.data = append(b.data, c.Key...)
	} else {
		b.data = append(b.data, c.Row.Encoded...)
		added.length, added.keyAt, added.creates = c.Row.length, c.Row.keyAt, c.Row.Version == 1
	}
	if n := len(b.changes); n > 0 && b.changes[n-1].revision == c.Revision {
		added.number = b.changes[n-1].number + 1
	}
	b.changes = append(b.changes, added)
}

// sort fills b.sorted.
func (b *importBuffer) sort() {
	b.sorted = slices.Grow(b.sorted[:0], len(b.changes))
	for index := range b.changes {
		b.sorted = append(b.sorted, sortedChange{index: index})
	}
	b.sortFrom(b.sorted, 0)
}

// sortFrom sorts changes whose keys agree in the bytes before depth. It sorts by the next eight bytes as a number,
// because each comparison of whole keys would read two distant places of the buffer.
func (b *importBuffer) sortFrom(some []sortedChange, depth int) {
	const wordBytes, few = 8, 8
	if len(some) <= few {
		slices.SortFunc(some, b.compare)
		return
	}
	if slices.IsSortedFunc(some, b.compare) { // as after a load; otherwise this ends at the first few changes
		return
	}
	longest := 0
	for i := range some {
		key := b.keyOf(&b.changes[some[i].index])
		var word [wordBytes]byte
		copy(word[:], key[min(depth, len(key)):])
		some[i].word, longest = binary.BigEndian.Uint64(word[:]), max(longest, len(key))
	}
	if longest <= depth { // the keys are equal, or differ in the number of zero bytes at their ends
		slices.SortFunc(some, b.compare)
		return
	}
	radix.Sort(some, func(c *sortedChange) uint64 { return c.word })
	for len(some) > 0 {
		equal := 1
		for equal < len(some) && some[equal].word == some[0].word {
			equal++
		}
		b.sortFrom(some[:equal], depth+wordBytes)
		some = some[equal:]
	}
}

func (b *importBuffer) compare(x, y sortedChange) int {
	byKey := bytes.Compare(b.keyOf(&b.changes[x.index]), b.keyOf(&b.changes[y.index]))
	return cmp.Or(byKey, cmp.Compare(y.index, x.index))
}

// middleKey returns a copy of the key in the middle of b.sorted, which must not be empty.
func (b *importBuffer) middleKey() []byte {
	return bytes.Clone(b.keyOf(&b.changes[b.sorted[len(b.sorted)/2].index]))
}

// link sets previous and superseded of all changes. stored returns the mod revision with which a key is live before
// the buffer's first revision, or 0. It is asked in the order of the keys.
func (b *importBuffer) link(stored func(key []byte) (ident.Revision, error)) (err error) {
	for rest := b.sorted; len(rest) > 0; {
		key, same := b.keyOf(&b.changes[rest[0].index]), 1
		for same < len(rest) && bytes.Equal(b.keyOf(&b.changes[rest[same].index]), key) {
			same++
		}
		var older *bufferedChange
		for _, s := range slices.Backward(rest[:same]) {
			c := &b.changes[s.index]
			switch {
			case older != nil && older.revision == c.revision:
				c.previous, older.superseded = older.previous, true
			case c.creates: // so the key was not live
			case older == nil:
				if c.previous, err = stored(key); err != nil {
					return err
				}
			case !older.deleted:
				c.previous = older.revision
			}
			older = c
		}
		rest = rest[same:]
	}
	return nil
}

// writeHistory writes a record for each change. A superseded put keeps its row there, because it becomes no version.
func (b *importBuffer) writeHistory(to *store.Run) error {
	var key, value []byte
	for i := range b.changes {
		c := &b.changes[i]
		h := change{deleted: c.deleted, superseded: c.superseded, previous: c.previous, key: b.keyOf(c)}
		if c.superseded && !c.deleted {
			h.row = b.rowOf(c)
		}
		key, value = appendHistoryKey(key[:0], c.revision, c.number), appendChange(value[:0], h)
		if err := to.Add(key, value); err != nil {
			return err
		}
	}
	return nil
}

// writeVersions writes the last change of each key in each revision: a row, or a tombstone with the change's number.
func (b *importBuffer) writeVersions(to *store.Run) error {
	var key, tombstone []byte
	for _, s := range b.sorted {
		c := &b.changes[s.index]
		if c.superseded {
			continue
		}
		value := b.rowOf(c)
		if c.deleted {
			tombstone = appendSub(tombstone[:0], c.number)
			value = tombstone
		}
		key = appendVersionKey(key[:0], b.keyOf(c), c.revision)
		if err := to.Add(key, value); err != nil {
			return err
		}
	}
	return nil
}

// writeOrder writes the 'o' records of the rows that writeVersions writes.
func (b *importBuffer) writeOrder(to *store.Run) error {
	var key, value []byte
	for _, s := range b.sorted {
		c := &b.changes[s.index]
		if c.superseded || c.deleted || c.sub == 0 {
			continue
		}
		key, value = appendOrderKey(key[:0], b.keyOf(c), c.revision), appendSub(value[:0], c.sub)
		if err := to.Add(key, value); err != nil {
			return err
		}
	}
	return nil
}
