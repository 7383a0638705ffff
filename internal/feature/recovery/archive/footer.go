package archive

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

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
	return codec.Seal(codec.AppendUint64s(nil, foot.rows, foot.index, foot.filter, foot.length, uint64(foot.completeFrom)))
}

// decodeFooter decodes the footer at the end of b. ok is false if the file is damaged or has another version.
func decodeFooter(b []byte) (foot footer, ok bool) {
	body, _ := codec.Unseal(b[max(len(b)-footerLen, 0):]) // without a body, the first read fails
	in := codec.NewReader(body)
	foot = footer{in.Uint64(), in.Uint64(), in.Uint64(), in.Uint64(), ident.Revision(in.Uint64())}
	return foot, in.Done() && foot.index < foot.filter && foot.filter+4+footerLen <= foot.length && foot.length < 1<<62
}

// completeFrom returns the first revision from which on a file has every version of each key, or 0 if it lacks none. A
// base backup has only the latest versions. A segment lacks those that were compacted before they were archived.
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
func (w *indexWriter) begin(previousKey, key []byte) {
	w.next = append(w.next[:0], key[:min(codec.SharedPrefixLen(previousKey, key)+1, len(key))]...)
}

// end records the offset and the length of a block.
func (w *indexWriter) end(offset uint64, length int) {
	if len(w.entries) == 0 {
		w.first = offset
	}
	w.entries = appendKey(binary.AppendUvarint(w.entries, uint64(length)), w.last, w.next)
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

// findBlocks looks up in a file's encoded block index which bytes of the file may hold the keys in [first, end). A nil end is no
// bound. length is 0 if no block can hold them. An entry has the block's length and its least possible key, prefix-compressed.
func findBlocks(index, first, end []byte) (offset uint64, length int64, err error) {
	body, _ := codec.Unseal(index) // without a body, the first read fails
	in := codec.NewReader(body)
	if int(in.Uint32()) != in.Left() {
		return 0, 0, errIndex
	}
	var separator []byte // the least key that the block can have
	for blockOffset := in.Uvarint(); in.Left() > 0 && !in.Failed; {
		blockLen, shared, suffix := in.Uvarint(), in.Uvarint(), in.Span()
		if shared > uint64(len(separator)) || blockLen > 2*maxBlock {
			return 0, 0, errIndex
		}
		if separator = append(separator[:shared], suffix...); end != nil && bytes.Compare(separator, end) >= 0 {
			break
		}
		// A block that begins below the first key may hold it, and so may the one before if it begins with it.
		if bytes.Compare(separator, first) < 0 || length == 0 {
			offset, length = blockOffset, 0
		}
		length += int64(blockLen)
		blockOffset += blockLen
	}
	if in.Failed {
		return 0, 0, errIndex
	}
	return offset, length, nil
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

// encode returns the Bloom filter: a 32-bit count of blocks, then the blocks, each ending in its checksum. All bits of one
// key are in one block. A file without a filter (w is nil, or has got too many keys) has the count 0.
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
	for block := range slices.Chunk(b[4:], filterBlockLen) {
		codec.Seal(block[:filterBlockLen-4]) // in place
	}
	return b
}

// filterBlockOf returns which of a filter's blocks has the bits of the key with this hash.
func filterBlockOf(hash, blocks uint64) uint64 { return (hash >> 32) * blocks >> 32 }

// probe returns the place of a key's i-th bit in its block: ten bits of the remixed hash, scaled to filterBlockBits.
func probe(hash uint64, i int) uint64 {
	return (hash * 0x9e3779b97f4a7c15 >> (10*i + 4) & 1023) * filterBlockBits >> 10
}

// mayContain reports whether a file may have the key with this hash. block is the key's block of the Bloom filter.
func mayContain(block []byte, hash uint64) (bool, error) {
	if _, intact := codec.Unseal(block); !intact {
		return false, errIndex
	}
	for i := range probes {
		if bit := probe(hash, i); block[bit/8]&(1<<(bit%8)) == 0 {
			return false, nil
		}
	}
	return true, nil
}
