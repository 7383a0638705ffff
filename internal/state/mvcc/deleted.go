package mvcc

import (
	"bytes"

	"holdfast/internal/lib/codec"
)

// Deleted sums up the keys that one command has deleted. Unlike the events, it is complete for any number of them.
type Deleted struct {
	Keys   int64
	Prefix []byte // that they all share, up to maxDeletedPrefix bytes
}

const maxDeletedPrefix = 128

// Add counts a key.
func (d *Deleted) Add(key []byte) {
	if d.Keys++; d.Keys == 1 {
		d.Prefix = bytes.Clone(key[:min(len(key), maxDeletedPrefix)])
	}
	d.Prefix = d.Prefix[:codec.SharedPrefixLen(d.Prefix, key)]
}

// Deleted returns what the last command has deleted.
func (w *Writer) Deleted() Deleted { return w.deleted }
