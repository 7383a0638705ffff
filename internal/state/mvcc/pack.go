package mvcc

import (
	"encoding/binary"
	"slices"

	"holdfast/internal/storage/dictionary"
	"holdfast/internal/storage/store"
)

// A row can be stored in packed form: its value is compressed with a dictionary, which is text that many values share.
// A row is one version of a key as a protobuf KeyValue; a tombstone is the four bytes that mark a delete.
//
//	01 | id of the dictionary (8, big endian) | length of the head (uvarint) | head | packed value
//
// The head is the row up to its value. The first byte tells a packed row from a plain one, which begins with tagKey.
// Only the store and the row cache have packed rows. Every reader of the family of versions unpacks them.

const (
	packedRow  = 1
	packedHead = 1 + 8
)

// appendPacked appends row in packed form.
func appendPacked(dst []byte, row Row, d *dictionary.Dict, value []byte) []byte {
	dst = append(dst, packedRow)
	dst = binary.BigEndian.AppendUint64(dst, d.ID())
	dst = binary.AppendUvarint(dst, uint64(row.headLen))
	dst = append(dst, row.Encoded[:row.headLen]...)
	return append(dst, value...)
}

// isPacked reports whether a stored row, or a tombstone, is a packed row. It is inlined, because most
// stores have plain rows only.
func isPacked(b []byte) bool { return len(b) >= packedHead && b[0] == packedRow }

// splitPacked returns the parts of a packed row. One with damaged lengths has no value.
func splitPacked(b []byte) (head, value []byte) {
	n, size := binary.Uvarint(b[packedHead:])
	if size <= 0 || n == 0 || n > uint64(len(b)-packedHead-size) {
		return b[packedHead:], nil
	}
	at := packedHead + size
	return b[at : at+int(n)], b[at+int(n):]
}

// unpackedLen returns the length of a stored row, or of a tombstone, in plain form.
func unpackedLen(b []byte) int {
	if !isPacked(b) {
		return len(b)
	}
	head, value := splitPacked(b)
	n := dictionary.Length(value)
	return len(head) + fieldHeaderLen(n) + n
}

// appendUnpacked appends a stored KeyValue or tombstone to dst. If its value is compressed (packed), it decompresses it
// with the dictionary whose id follows the first byte.
func appendUnpacked(dst, b []byte) ([]byte, error) {
	if !isPacked(b) {
		return append(dst, b...), nil
	}
	head, value := splitPacked(b)
	d := dictionary.Find(binary.BigEndian.Uint64(b[1:]))
	n := dictionary.Length(value)
	if d == nil || n == 0 {
		return dst, corrupt("a packed row has no dictionary or no value: %x", b[:min(len(b), 64)])
	}
	dst = append(dst, head...)
	dst = append(dst, tagValue)
	dst = binary.AppendUvarint(dst, uint64(n))
	dst, err := d.Append(dst, value)
	if err != nil {
		return dst, corrupt("%v", err)
	}
	return dst, nil
}

// unpackedCopy returns a stored row in plain form, in a new slice.
func unpackedCopy(b []byte) ([]byte, error) {
	return appendUnpacked(make([]byte, 0, unpackedLen(b)), b)
}

// unpacked returns a stored KeyValue or tombstone with its value decompressed: b itself if it is not compressed,
// otherwise a copy in buffer, which grows if necessary.
func unpacked(b []byte, buffer *[]byte) (row []byte, err error) {
	if !isPacked(b) {
		return b, nil
	}
	if n := unpackedLen(b); cap(*buffer) < n {
		*buffer = make([]byte, 0, n+n/8)
	}
	*buffer, err = appendUnpacked((*buffer)[:0], b)
	return *buffer, err
}

// Pack lets w store rows in packed form. The machine calls it for each batch from the version on in
// which every member can read them.
func (w *Writer) Pack() { w.packs = !w.store.options.NoDictionaries }

// packed returns the bytes to store for row: with the value compressed by a shared dictionary, or row.Encoded if
// compression is off or does not apply. A newly trained dictionary goes into the same batch. Dictionaries that a purge
// is about to delete (retired) are not used. The result may be kept.
func (w *Writer) packed(key, value []byte, row Row) []byte {
	if !w.packs {
		return row.Encoded
	}
	if w.store.maker == nil {
		have, err := store.Dictionaries(w.store.db)
		store.Must("read the dictionaries", err)
		w.store.maker = dictionary.NewTrainer(slices.DeleteFunc(have, func(d *dictionary.Dict) bool { return w.store.retired[d.ID()] }))
	}
	packed, d, made := w.store.maker.Compress(key, value)
	if made {
		w.batch.Set(store.DictionaryKey(d.ID()), d.Record())
		w.newDictionary = true
		delete(w.store.retired, d.ID()) // the same text gives the same id
	}
	if packed == nil {
		return row.Encoded
	}
	n := packedHead + binary.MaxVarintLen32 + int(row.headLen) + len(packed)
	b := appendPacked(w.arena.take(n), row, d, packed)
	w.arena.keep(len(b))
	return b
}

// DescribeRow prints a version as store.DescribeRaw does, with its row in plain form.
func DescribeRow(key, value []byte) string {
	var buffer []byte
	if plain, err := unpacked(value, &buffer); err == nil {
		value = plain
	}
	return store.DescribeRaw(key, value)
}
