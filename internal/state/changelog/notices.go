package changelog

import (
	"encoding/binary"
	"fmt"

	"holdfast/internal/lib/codec"
	"holdfast/internal/state/command"
)

// Notices carry audit events that have no Raft entry of their own: writes that a member has
// refused, and logins that create no stored token. They are the payload of commands of kind
// Notices, and so of the request of a Command. Version 1 is
//
//	version (1 byte: 1) | dropped | count | that many notices: wall (varint) | caller | method | request | result
type Notices struct {
	List    []Notice
	Dropped uint64 // number of notices that were left out
}

// Notice is one refused write or one login.
type Notice struct {
	Wall    int64 // of the member's clock, in Unix nanoseconds
	Caller  command.Caller
	Method  string
	Request string // what was asked, without values
	Result  string // why it was refused; "" if it was not
}

// AppendNotices appends n.
func AppendNotices(dst []byte, n *Notices) []byte {
	dst = binary.AppendUvarint(append(dst, version), n.Dropped)
	dst = binary.AppendUvarint(dst, uint64(len(n.List)))
	for i := range n.List {
		one := &n.List[i]
		dst = command.AppendCaller(binary.AppendVarint(dst, one.Wall), &one.Caller)
		for _, s := range [...]string{one.Method, one.Request, one.Result} {
			dst = codec.AppendSpan(dst, s)
		}
	}
	return dst
}

// DecodeNotices decodes a list of audit events that have no Raft entry of their own, such as refused writes. Each takes
// at least 8 bytes. The error is ErrCorrupt.
func DecodeNotices(b []byte) (n Notices, err error) {
	r := codec.NewReader(b)
	if v := r.Byte(); v != version {
		return Notices{}, fmt.Errorf("%w: notices have version %d, this build reads %d", ErrCorrupt, v, version)
	}
	n.Dropped = r.Uvarint()
	for range r.Count(8) {
		n.List = append(n.List, Notice{Wall: r.Varint(), Caller: command.ReadCaller(&r),
			Method: string(r.Span()), Request: string(r.Span()), Result: string(r.Span())})
	}
	if r.Failed || r.Left() != 0 {
		return Notices{}, fmt.Errorf("%w: notices are broken %d bytes before their end", ErrCorrupt, r.Left())
	}
	return n, nil
}
