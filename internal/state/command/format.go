package command

import (
	"encoding/binary"
	"fmt"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
)

// The versions of the encoding of a Raft entry, which holds a header and several commands. Version 2 names the caller
// of each command (user, certificate, address) in place of the user. It is only for logs whose machine acts in version
// 2 or later.
const (
	EntryVersion       = 1
	EntryCallerVersion = 2
)

// payloadEncoding identifies the encoding of payloads: the protobuf messages of the etcd v3 API.
const payloadEncoding = 1

// minCommandBytes is the length of the shortest command: kind, encoding, member, and five numbers and lengths.
const minCommandBytes = 2 + 8 + 5

// Encoder encodes one entry. The zero value writes version 1.
type Encoder struct {
	Callers bool // write version 2
	recent  recentCallers
}

// AppendHeader appends the header of an entry with n commands. The caller must then call AppendCommand exactly n times.
// elapsed is the cluster time and wall the leader's clock, both in nanoseconds.
func (e *Encoder) AppendHeader(dst []byte, elapsed uint64, wall int64, n int) []byte {
	version := byte(EntryVersion)
	if e.Callers {
		version = EntryCallerVersion
	}
	dst = append(dst, version)
	dst = binary.AppendUvarint(dst, elapsed)
	dst = binary.AppendVarint(dst, wall)
	return binary.AppendUvarint(dst, uint64(n))
}

// AppendCommand appends one command of the entry.
func (e *Encoder) AppendCommand(dst []byte, c *Command) []byte {
	dst = append(dst, byte(c.Kind), payloadEncoding)
	dst = binary.LittleEndian.AppendUint64(dst, uint64(c.Origin.Member))
	dst = binary.AppendUvarint(dst, c.Origin.Boot)
	dst = binary.AppendUvarint(dst, c.Origin.Sequence)
	if e.Callers {
		dst = e.recent.append(dst, c)
	} else {
		dst = codec.AppendSpan(dst, c.User)
	}
	dst = binary.AppendUvarint(dst, c.AuthRevision)
	return codec.AppendSpan(dst, c.Payload)
}

// CommandBytes returns an upper bound for the bytes that AppendCommand adds for c. The proposer
// uses it to allocate an entry.
func CommandBytes(c *Command) int {
	n := 2 + 8 + 5*binary.MaxVarintLen64 + len(c.User) + len(c.Payload)
	if c.Caller != nil {
		n += 3*binary.MaxVarintLen64 + len(c.Caller.Certificate) + len(c.Caller.Address) + len(c.Caller.Through)
	}
	return n
}

// EntryHeaderBytes is an upper bound for the bytes that AppendHeader adds.
const EntryHeaderBytes = 1 + 3*binary.MaxVarintLen64

// AppendEntry appends a whole entry.
func AppendEntry(dst []byte, e *Entry) []byte {
	encoder := Encoder{Callers: e.Callers}
	dst = encoder.AppendHeader(dst, e.Elapsed, e.Wall, len(e.Commands))
	for i := range e.Commands {
		dst = encoder.AppendCommand(dst, &e.Commands[i])
	}
	return dst
}

// DecodeEntry decodes an entry; see Entry.Decode.
func DecodeEntry(b []byte) (Entry, error) {
	var e Entry
	err := e.Decode(b)
	return e, err
}

// Decode decodes b into e and reuses e.Commands. Payloads alias b. Decode accepts only what AppendEntry writes. It
// rejects an unknown version, kind or encoding, a number that is longer than necessary, and missing or additional
// bytes. The error wraps ErrEntry and says what was found where. Decode does not look into payloads.
func (e *Entry) Decode(b []byte) error {
	e.Elapsed, e.Wall, e.Callers, e.Commands = 0, 0, false, e.Commands[:0]
	r := codec.NewReader(b)
	switch version := r.Byte(); {
	case version == EntryCallerVersion:
		e.Callers = true
	case !r.Failed && version != EntryVersion:
		return fmt.Errorf("%w: version %d, known are %d and %d", ErrEntry, version, EntryVersion, EntryCallerVersion)
	}
	e.Elapsed = r.Uvarint()
	e.Wall = r.Varint()
	n := r.Uvarint()
	if r.Failed || n > uint64(r.Left())/minCommandBytes {
		return fmt.Errorf("%w: broken header", ErrEntry)
	}
	if uint64(cap(e.Commands)) < n {
		e.Commands = make([]Command, 0, n)
	}
	var user string
	var recent recentCallers
	for i := range n {
		start := len(b) - r.Left()
		e.Commands = append(e.Commands, Command{})
		c := &e.Commands[i]
		c.Kind = Kind(r.Byte())
		encoding := r.Byte()
		c.Origin = Origin{Member: ident.MemberID(r.Fixed64()), Boot: r.Uvarint(), Sequence: r.Uvarint()}
		if e.Callers {
			if c.Caller = recent.read(&r); c.Caller != nil {
				c.User = c.Caller.User
			}
		} else {
			// Consecutive commands often come from the same user. They then share one string.
			if name := r.Span(); string(name) != user {
				user = string(name)
			}
			c.User = user
		}
		c.AuthRevision = r.Uvarint()
		c.Payload = r.Span()
		switch {
		case r.Failed:
			return fmt.Errorf("%w: command %d at byte %d is broken", ErrEntry, i, start)
		case c.Kind < KindPut || c.Kind > lastKind:
			return fmt.Errorf("%w: command %d at byte %d is of kind %d", ErrEntry, i, start, c.Kind)
		case encoding != payloadEncoding:
			return fmt.Errorf("%w: command %d at byte %d has a payload of encoding %d", ErrEntry, i, start, encoding)
		}
	}
	if r.Left() != 0 {
		return fmt.Errorf("%w: %d bytes after the last command", ErrEntry, r.Left())
	}
	return nil
}
