package watch

import (
	"encoding/binary"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/mvcc"
)

// event is one change of a key in the form that watchers need. It is sent in pieces, without a
// copy: head and row, or headPrevKV, row, tail and prevKV. If a caller needs it as one piece,
// appendTo builds that once.
type event struct {
	key     []byte
	row     []byte // the new version, encoded
	prevKV  []byte // the version it replaced, encoded; nil if none is to be shown
	joined  uint16 // how many further changes its encoding has; see readLarge
	deleted bool

	headLen, headPrevKVLen, tailLen uint8

	head       [headBytes]byte // the wire bytes in front of row, when prevKV is not sent
	headPrevKV [headBytes]byte // the same when prevKV is sent
	tail       [tailBytes]byte // the wire bytes between row and prevKV

	wire       atomic.Pointer[[]byte] // e as one piece without prevKV, nil until it is made
	wirePrevKV atomic.Pointer[[]byte] // the same with prevKV
}

// headBytes is the largest size of head: two tags with lengths, and the type. tailBytes is that of
// tail: a tag with a length.
const (
	headBytes = 2*(1+5) + 2
	tailBytes = 1 + 5
)

// set makes e refer to the rows of c without a copy, and computes the wire bytes around them.
func (e *event) set(c *mvcc.Event) {
	e.key, e.row, e.deleted = c.Row.Key(), c.Row.Encoded, c.Deleted
	// A put that creates its key has no previous version to show. The key may have existed before
	// this revision, if the same transaction deleted it first; then the delete shows that version.
	if creates := !c.Deleted && c.Row.Create == c.Row.Mod; !creates && c.Before.Exists() {
		e.prevKV = c.Before.Encoded
	}
	e.headLen = uint8(len(e.appendHead(e.head[:0], false)))
	if e.prevKV != nil {
		e.headPrevKVLen = uint8(len(e.appendHead(e.headPrevKV[:0], true)))
		e.tailLen = uint8(len(e.appendTail(e.tail[:0])))
	}
}

// Protobuf tags: the events field of a WatchResponse, and the fields of an Event.
const (
	tagEvents = 11<<3 | 2
	tagType   = 1 << 3
	tagKv     = 2<<3 | 2
	tagPrevKv = 3<<3 | 2
)

// appendTo appends e to pieces, encoded as an events field of a WatchResponse, and returns the number of bytes added.
// Unless e is already encoded, the pieces refer to the stored rows without a copy. If whole is set, e becomes exactly
// one piece.
func (e *event) appendTo(pieces [][]byte, withPrevKV, whole bool) (all [][]byte, bytes int) {
	encoded := e.cached(withPrevKV).Load()
	switch {
	case encoded != nil || whole:
	case withPrevKV && e.prevKV != nil:
		head, tail := e.headPrevKV[:e.headPrevKVLen], e.tail[:e.tailLen]
		return append(pieces, head, e.row, tail, e.prevKV), len(head) + len(e.row) + len(tail) + len(e.prevKV)
	default:
		head := e.head[:e.headLen]
		return append(pieces, head, e.row), len(head) + len(e.row)
	}
	if encoded == nil {
		encoded = new(e.appendWire(make([]byte, 0, e.size(withPrevKV)), withPrevKV))
		e.cached(withPrevKV).Store(encoded) // concurrent calls store equal bytes
	}
	if n := len(pieces) - 1; n >= 0 && !whole {
		if both, ok := joinAdjacent(pieces[n], *encoded); ok {
			pieces[n] = both
			return pieces, len(*encoded)
		}
	}
	return append(pieces, *encoded), len(*encoded)
}

// cached returns the pointer to e as one piece. It holds nil until that is made.
func (e *event) cached(withPrevKV bool) *atomic.Pointer[[]byte] {
	if withPrevKV {
		return &e.wirePrevKV
	}
	return &e.wire
}

// appendHead appends the wire bytes that precede the row.
func (e *event) appendHead(dst []byte, withPrevKV bool) []byte {
	dst = binary.AppendUvarint(append(dst, tagEvents), uint64(e.bodySize(withPrevKV)))
	if e.deleted {
		dst = append(dst, tagType, 1)
	}
	return binary.AppendUvarint(append(dst, tagKv), uint64(len(e.row)))
}

// appendTail appends the wire bytes between the row and the version before it.
func (e *event) appendTail(dst []byte) []byte {
	return binary.AppendUvarint(append(dst, tagPrevKv), uint64(len(e.prevKV)))
}

// appendWire appends e to dst as an events field.
func (e *event) appendWire(dst []byte, withPrevKV bool) []byte {
	dst = append(e.appendHead(dst, withPrevKV), e.row...)
	if withPrevKV && e.prevKV != nil {
		dst = append(e.appendTail(dst), e.prevKV...)
	}
	return dst
}

// blockEvent is the size up to which encodeBlock copies an event. Larger ones are sent without a copy.
const blockEvent = 4 << 10

// encodeBlock encodes the small events of revisions into one block of memory that the watchers share: one block without
// prev_kv and one with it, as far as the flags ask for them. As neighbouring events are contiguous, a response can send
// many of them as one piece. It then drops the references to the rows that it encoded.
func encodeBlock(revisions []*revision, withoutPrevKV, withPrevKV bool) {
	each := func(do func(*event)) {
		for _, r := range revisions {
			events := r.events()
			for i := range events {
				if events[i].size(true) <= blockEvent {
					do(&events[i])
				}
			}
		}
	}
	encodeAll := func(withPrevKV bool) {
		size := 0
		each(func(e *event) {
			size += e.size(withPrevKV)
		})
		b := make([]byte, 0, size)
		each(func(e *event) {
			start := len(b)
			b = e.appendWire(b, withPrevKV)
			e.cached(withPrevKV).Store(new(b[start:]))
		})
	}
	if withoutPrevKV {
		encodeAll(false)
	}
	if withPrevKV {
		encodeAll(true)
	}
	each(func(e *event) { e.key, e.row, e.prevKV = nil, nil, nil })
}

// size returns the length of e as an events field, with tag and length prefix.
func (e *event) size(withPrevKV bool) int {
	return 1 + protowire.SizeBytes(e.bodySize(withPrevKV))
}

// bodySize returns the length of e without the tag and the length prefix.
func (e *event) bodySize(withPrevKV bool) int {
	size := 1 + protowire.SizeBytes(len(e.row))
	if e.deleted {
		size += 2
	}
	if withPrevKV && e.prevKV != nil {
		size += 1 + protowire.SizeBytes(len(e.prevKV))
	}
	return size
}

// revision holds all changes of one store revision. When the ring drops a revision it clears
// content, although stream queues may still refer to the revision (watch.W6).
type revision struct {
	number    ident.Revision
	bytes     int64
	published time.Time    // when the hub got it; zero for one that was read from the history
	queued    atomic.Int64 // how many items in queues of streams refer to it
	content   atomic.Pointer[content]
}

// content is the events of a revision. Most revisions have one event, which the field one holds without an allocation.
type content struct {
	events []event
	one    [1]event
}

// events returns the events of r, or nil if the ring has dropped it.
func (r *revision) events() []event {
	if c := r.content.Load(); c != nil {
		return c.events
	}
	return nil
}

// eventCost is the memory that an event takes beside its rows.
const eventCost = 256

// newRevision converts the changes of one store revision to watch events, and estimates their memory. willEncode means
// that some watcher accepts fragmented responses, for which each event is copied into one piece.
func newRevision(changes []mvcc.Event, willEncode bool) *revision {
	r := &revision{number: changes[0].Revision}
	c := new(content)
	if c.events = c.one[:]; len(changes) > 1 {
		c.events = make([]event, len(changes))
	}
	for i := range changes {
		c.events[i].set(&changes[i])
		rows := int64(len(changes[i].Row.Encoded) + len(changes[i].Before.Encoded))
		if willEncode {
			rows *= 2 // once as stored, once for the wire bytes that are made of them
		}
		r.bytes += eventCost + rows
	}
	r.content.Store(c)
	return r
}

// lacksPrevKV reports whether c lacks the version that it has replaced. That is so if no watcher wanted previous versions
// when the batch was applied.
func lacksPrevKV(c mvcc.Event) bool { return c.Previous > 0 && !c.Before.Exists() }
