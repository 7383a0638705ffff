package codec

import "encoding/binary"

// Reader reads fields one after another. Failed is set once a field is missing, and stays set. A missing field is zero.
type Reader struct {
	Failed bool
	Newer  bool // Open has found a later version than it was given
	b      []byte
	at     int
}

// NewReader returns a Reader of b. Spans alias b.
func NewReader(b []byte) Reader { return Reader{b: b} }

// Left returns the number of bytes that are not read yet.
func (r *Reader) Left() int { return len(r.b) - r.at }

// Byte reads one byte.
func (r *Reader) Byte() byte {
	if r.at >= len(r.b) {
		r.Failed = true
		return 0
	}
	r.at++
	return r.b[r.at-1]
}

// Bytes reads n bytes. The result has no spare capacity.
func (r *Reader) Bytes(n uint64) []byte {
	if n > uint64(r.Left()) {
		r.Failed = true
		return nil
	}
	r.at += int(n)
	return r.b[r.at-int(n) : r.at : r.at]
}

// Rest reads all bytes that are left.
func (r *Reader) Rest() []byte { return r.Bytes(uint64(r.Left())) }

var zeros [8]byte

// fixed reads the n bytes of a number.
func (r *Reader) fixed(n uint64) []byte {
	if b := r.Bytes(n); b != nil {
		return b
	}
	return zeros[:]
}

// Uint16 reads two bytes.
func (r *Reader) Uint16() uint16 { return binary.BigEndian.Uint16(r.fixed(2)) }

// Uint32 reads four bytes.
func (r *Reader) Uint32() uint32 { return binary.BigEndian.Uint32(r.fixed(4)) }

// Uint64 reads eight bytes.
func (r *Reader) Uint64() uint64 { return binary.BigEndian.Uint64(r.fixed(8)) }

// Fixed64 reads eight bytes, little endian.
func (r *Reader) Fixed64() uint64 { return binary.LittleEndian.Uint64(r.fixed(8)) }

// Count reads the number of elements that follow, each of which has at least size bytes.
func (r *Reader) Count(size int) int {
	n := r.Uvarint()
	if n > uint64(r.Left()/size) {
		r.Failed = true
		return 0
	}
	return int(n)
}

// Done reports whether all bytes were read and no field was missing.
func (r *Reader) Done() bool { return !r.Failed && r.Left() == 0 }

// Uvarint accepts only the shortest form of a number, so that each record has exactly one encoding.
func (r *Reader) Uvarint() uint64 {
	v, n := binary.Uvarint(r.b[r.at:])
	if n <= 0 || n > 1 && r.b[r.at+n-1] == 0 {
		r.Failed = true
		return 0
	}
	r.at += n
	return v
}

// Varint reads a signed number in its shortest form.
func (r *Reader) Varint() int64 {
	v := r.Uvarint()
	return int64(v>>1) ^ -int64(v&1)
}

// Span reads what AppendSpan writes.
func (r *Reader) Span() []byte { return r.Bytes(r.Uvarint()) }
