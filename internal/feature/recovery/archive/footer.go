package archive

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/cespare/xxhash/v2"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
)

// This file holds what follows the blocks of a file. With it the rows of a few keys are found by two or
// three short reads.

// footer is the last part of a file.
type footer struct {
	rows   uint64
	index  uint64 // where the index begins
	filter uint64 // where the filter begins
	length uint64 // of the file
	// completeFrom is the first revision from which on the file has every version of a key. It is 0 if it has all
	// since its beginning.
	completeFrom ident.Revision
}

const footerLen = 5*8 + 4

func (foot *footer) encode() []byte {
	b := make([]byte, 0, footerLen)
	for _, v := range []uint64{foot.rows, foot.index, foot.filter, foot.length, uint64(foot.completeFrom)} {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	return codec.Seal(b)
}

// decodeFooter decodes the footer at the end of b. ok is false if the file is damaged or has another version.
func decodeFooter(b []byte) (foot footer, ok bool) {
	if len(b) < footerLen {
		return foot, false
	}
	b = b[len(b)-footerLen:]
	if codec.Checksum(b[:footerLen-4]) != binary.BigEndian.Uint32(b[footerLen-4:]) {
		return foot, false
	}
	u64 := func(i int) uint64 { return binary.BigEndian.Uint64(b[8*i:]) }
	foot = footer{u64(0), u64(1), u64(2), u64(3), ident.Revision(u64(4))}
	return foot, foot.index < foot.filter && foot.filter+4+footerLen <= foot.length && foot.length < 1<<62
}

// completeFrom returns the first revision from which on a file has every version of a key, or 0 if it lacks none. A
// base backup has only the latest state. A restore point's From skips revisions that were compacted before they were archived.
func completeFrom(h *Header, points []RestorePoint) (firstComplete ident.Revision) {
	if h.Level == BaseBackup {
		return points[len(points)-1].Position.Revision
	}
	last := h.Start.Revision
	for _, point := range points {
		if point.FirstRestorable > last+1 {
			firstComplete = point.FirstRestorable
		}
		last = point.Position.Revision
	}
	return firstComplete
}

// indexWriter makes the index: where each block is, and from which key on.
type indexWriter struct {
	entries []byte
	first   uint64 // where the first block is
	last    []byte // the separator before
	next    []byte // the separator of the current block
}

// begin records the separator of a block: the shortest prefix of its first key that is above the last key of the previous block.
func (w *indexWriter) begin(before, key []byte) {
	n := 0
	for n < len(before) && n < len(key) && before[n] == key[n] {
		n++
	}
	w.next = append(w.next[:0], key[:min(n+1, len(key))]...)
}

// end records the offset and the length of a block.
func (w *indexWriter) end(at uint64, length int) {
	if len(w.entries) == 0 {
		w.first = at
	}
	shared := 0
	for shared < len(w.last) && shared < len(w.next) && w.last[shared] == w.next[shared] {
		shared++
	}
	b := binary.AppendUvarint(w.entries, uint64(length))
	b = binary.AppendUvarint(b, uint64(shared))
	b = binary.AppendUvarint(b, uint64(len(w.next)-shared))
	w.entries = append(b, w.next[shared:]...)
	w.last = append(w.last[:0], w.next...)
}

// encode returns the length of what follows | where the first block is | entries | crc32c.
func (w *indexWriter) encode() []byte {
	b := binary.AppendUvarint(make([]byte, 4), w.first)
	b = append(b, w.entries...)
	binary.BigEndian.PutUint32(b, uint32(len(b)-4))
	return codec.Seal(b)
}

// errIndex means that an index or a filter is not what was written.
var errIndex = fmt.Errorf("%w: its index does not match its checksum", ErrDamaged)

// findBlocks looks up in an encoded index where the rows between two keys are. Without an end there is no
// upper bound. length is 0 if there are none.
func findBlocks(b, first, end []byte) (at uint64, length int64, err error) {
	if len(b) < 9 || uint64(binary.BigEndian.Uint32(b)) != uint64(len(b)-8) || codec.Checksum(b[:len(b)-4]) != binary.BigEndian.Uint32(b[len(b)-4:]) {
		return 0, 0, errIndex
	}
	b = b[4 : len(b)-4]
	ok := true
	number := func() uint64 {
		v, n := binary.Uvarint(b)
		if n <= 0 {
			ok, b = false, nil
			return 0
		}
		b = b[n:]
		return v
	}
	place := number()
	var separator []byte
	for len(b) > 0 && ok {
		size, shared, rest := number(), number(), number()
		if !ok || shared > uint64(len(separator)) || rest > uint64(len(b)) || size > 2*maxBlock {
			return 0, 0, errIndex
		}
		separator = append(separator[:shared], b[:rest]...)
		b = b[rest:]
		if end != nil && bytes.Compare(separator, end) >= 0 {
			break
		}
		// A block that begins below the first key may hold it, and so may the one before if it begins with it.
		if bytes.Compare(separator, first) < 0 || length == 0 {
			at, length = place, 0
		}
		length += int64(size)
		place += size
	}
	if !ok {
		return 0, 0, errIndex
	}
	return at, length, nil
}

// The filter says which keys are certainly not in a file. It consists of blocks, each with a checksum of its own, so
// that one of them can be read alone.
const (
	filterBlockLen  = 64
	filterBlockBits = (filterBlockLen - 4) * 8
	bitsPerKey      = 10
	probes          = 6
	maxFilterKeys   = 1 << 20 // keys; a file with more has no filter
)

type filterWriter struct {
	hashes []uint64
	full   bool
}

func (w *filterWriter) add(key []byte) {
	if w.full = w.full || len(w.hashes) == maxFilterKeys; w.full {
		w.hashes = nil
		return
	}
	w.hashes = append(w.hashes, xxhash.Sum64(key))
}

// encode returns the number of blocks | blocks. There are none if any key may be in the file.
func (w *filterWriter) encode() []byte {
	if w == nil || w.full {
		return make([]byte, 4)
	}
	blocks := uint64(len(w.hashes)*bitsPerKey/filterBlockBits + 1)
	b := make([]byte, 4+blocks*filterBlockLen)
	binary.BigEndian.PutUint32(b, uint32(blocks))
	for _, h := range w.hashes {
		block := b[4+filterBlockOf(h, blocks)*filterBlockLen:]
		for i := range probes {
			bit := probe(h, i)
			block[bit/8] |= 1 << (bit % 8)
		}
	}
	for i := range blocks {
		block := b[4+i*filterBlockLen:][:filterBlockLen]
		binary.BigEndian.PutUint32(block[filterBlockLen-4:], codec.Checksum(block[:filterBlockLen-4]))
	}
	return b
}

// filterBlockOf returns the filter block of a key with this hash, and probe one of its bits there.
func filterBlockOf(hash, blocks uint64) uint64 { return (hash >> 32) * blocks >> 32 }

func probe(hash uint64, i int) uint64 {
	return (hash * 0x9e3779b97f4a7c15 >> (10*i + 4) & 1023) * filterBlockBits >> 10
}

// mayContain reports whether a file may have the key with this hash. timeline is the key's block of the Bloom filter.
func mayContain(block []byte, hash uint64) (bool, error) {
	if len(block) != filterBlockLen || codec.Checksum(block[:filterBlockLen-4]) != binary.BigEndian.Uint32(block[filterBlockLen-4:]) {
		return false, errIndex
	}
	for i := range probes {
		if bit := probe(hash, i); block[bit/8]&(1<<(bit%8)) == 0 {
			return false, nil
		}
	}
	return true, nil
}
