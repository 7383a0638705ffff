// Package codec has the parts that the binary formats share: the checksum, the record that ends with it, and a reader
// of fields. Numbers of a fixed size are big endian unless a name says otherwise.
//
// A record is a version byte, its fields, and the CRC-32C of both:
//
//	version u8 | fields | crc32c u32
//
// Use: append the fields to the version and call Seal. To decode, call Open, read the fields, and check Reader.Done.
package codec

import (
	"encoding/binary"
	"hash/crc32"
)

// Castagnoli is the table of CRC-32C.
var Castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Checksum returns the CRC-32C of the parts, one after another.
func Checksum(parts ...[]byte) (sum uint32) {
	for _, part := range parts {
		sum = crc32.Update(sum, Castagnoli, part)
	}
	return sum
}

// Seal appends the checksum of b to it.
func Seal(b []byte) []byte { return SealFrom(b, 0) }

// SealFrom appends the checksum of b[start:] to b.
func SealFrom(b []byte, start int) []byte {
	return binary.BigEndian.AppendUint32(b, Checksum(b[start:]))
}

// Unseal returns b without the checksum that Seal has appended. ok is false if that does not match.
func Unseal(b []byte) (body []byte, ok bool) {
	end := len(b) - crc32.Size
	if end < 0 || Checksum(b[:end]) != binary.BigEndian.Uint32(b[end:]) {
		return nil, false
	}
	return b[:end], true
}

// Open returns a Reader of the fields of a record. It has failed already if the checksum or the version does not match.
func Open(record []byte, version byte) Reader {
	if body, _ := Unseal(record); len(body) > 0 && body[0] == version {
		return NewReader(body[1:])
	}
	return Reader{Failed: true, Newer: len(record) > 0 && record[0] > version}
}

// AppendUint64s appends eight bytes for each number.
func AppendUint64s(dst []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		dst = binary.BigEndian.AppendUint64(dst, n)
	}
	return dst
}

// AppendSpan appends the length of s as a uvarint, and s.
func AppendSpan[S string | []byte](dst []byte, s S) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))), s...)
}

// SharedPrefixLen returns how many bytes a and b begin with in common.
func SharedPrefixLen(a, b []byte) (n int) {
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return n
}
