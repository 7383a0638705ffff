package wire

import (
	"errors"
	"fmt"
	"sync/atomic"

	"google.golang.org/protobuf/encoding/protowire"
)

// A FieldCounter counts the elements of one repeated field in the messages of a stream while the bytes
// arrive. It does not store them, so its memory does not depend on the size of a message.
type FieldCounter struct {
	Field protowire.Number // number of the counted field
	// If Wrapped is set, each message has a single field, which contains the counted one.
	Wrapped bool
	// If Look is not nil, it is called with the first bytes of each element. wanted returns the
	// number of bytes for the n-th one.
	Look   func(start []byte)
	Wanted func(n int64) int
	// If Header is not nil, it is called with each response header.
	Header func([]byte)
	// If Ended is not nil, it is called after each message. It may read numbers.
	Ended func() error

	// Elements is the number of elements in all messages so far. It can be read at any time.
	Elements atomic.Int64
	// Numbers has the last value of each numeric field.
	Numbers [16]uint64

	prelude [PreludeBytes]byte // prelude of the current message
	have    int                // number of its received bytes
	left    int                // remaining bytes of the message
	inner   bool               // the wrapping field has started, or there is none
	next    part
	tag     uint64
	value   uint64 // the received part of a number
	shift   int
	skip    int // remaining bytes of a field's content
	start   []byte
	looking func([]byte) // gets start
	missing int          // number of bytes that start still needs
}

// A part is the next part of a message.
type part int

const (
	aTag part = iota
	aNumber
	aLength
)

var errNotMessages = errors.New("a stream does not consist of messages")

// take processes the next bytes of the stream. They can end anywhere.
func (t *FieldCounter) take(b []byte) error {
	for len(b) > 0 {
		var err error
		switch {
		case t.have < PreludeBytes:
			t.prelude[t.have] = b[0]
			t.have++
			b = b[1:]
			if t.have == PreludeBytes {
				if t.prelude[0] != 0 {
					return fmt.Errorf("%w: one is compressed", errNotMessages)
				}
				t.left = int(t.prelude[1])<<24 | int(t.prelude[2])<<16 | int(t.prelude[3])<<8 | int(t.prelude[4])
				t.inner = !t.Wrapped
			}
		case t.skip > 0:
			n := min(t.skip, len(b))
			t.see(b[:n])
			t.skip -= n
			t.left -= n
			b = b[n:]
		default:
			t.left--
			err = t.digit(b[0])
			b = b[1:]
		}
		if err == nil && t.have == PreludeBytes && t.left == 0 {
			err = t.end()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// digit processes one byte of a tag, a number or a length.
func (t *FieldCounter) digit(b byte) error {
	if t.shift > 63 {
		return fmt.Errorf("%w: a number is too long", errNotMessages)
	}
	t.value |= uint64(b&0x7f) << t.shift
	t.shift += 7
	if b >= 0x80 {
		return nil
	}
	value := t.value
	t.value, t.shift = 0, 0
	switch t.next {
	case aTag:
		t.tag = value
		switch kind := protowire.Type(value & 7); kind {
		case protowire.VarintType:
			t.next = aNumber
		case protowire.BytesType:
			t.next = aLength
		default:
			return fmt.Errorf("%w: a field is of kind %d", errNotMessages, kind)
		}
	case aNumber:
		t.next = aTag
		if field := t.tag >> 3; field < uint64(len(t.Numbers)) {
			t.Numbers[field] = value
		}
	case aLength:
		t.next = aTag
		if value > uint64(t.left) {
			return fmt.Errorf("%w: a field of %d bytes has room for %d", errNotMessages, value, t.left)
		}
		if !t.inner {
			t.inner = true
			return nil
		}
		t.skip = int(value)
		if protowire.Number(t.tag>>3) == t.Field {
			n := t.Elements.Load()
			if t.Look != nil {
				t.start, t.missing, t.looking = t.start[:0], min(t.skip, t.Wanted(n)), t.Look
			}
			t.Elements.Store(n + 1)
		} else if t.tag>>3 == AnswerHeader && t.Header != nil {
			t.start, t.missing, t.looking = t.start[:0], t.skip, t.Header
		}
	}
	return nil
}

// see collects the first bytes of an element or a header.
func (t *FieldCounter) see(b []byte) {
	if t.missing == 0 {
		return
	}
	b = b[:min(len(b), t.missing)]
	t.start = append(t.start, b...)
	if t.missing -= len(b); t.missing == 0 {
		t.looking(t.start)
	}
}

// end handles the end of a message.
func (t *FieldCounter) end() error {
	if t.skip > 0 || t.shift > 0 || t.next != aTag {
		return fmt.Errorf("%w: one ends within a field", errNotMessages)
	}
	t.have = 0
	if t.Ended != nil {
		return t.Ended()
	}
	return nil
}
