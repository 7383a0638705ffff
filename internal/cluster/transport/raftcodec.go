package transport

import (
	"encoding/binary"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/invariant"
)

// Bits for the fields of a Raft message that are present. Their values follow in this order, except for the two bits of
// reject. From is encoded only if it differs from the sending member, and To is always the receiver.
const (
	hasFrom = 1 << iota
	hasTerm
	hasLogTerm
	hasIndex
	hasCommit
	hasVote
	hasReject
	isReject // the value of reject
	hasRejectHint
	hasContext
	hasEntries

	knownFields = 1<<iota - 1
)

// Flags of an entry. The lowest two bits are its type.
const (
	entryType     = 3
	entryHasTerm  = 1 << 2
	entryHasIndex = 1 << 3
	entryHasData  = 1 << 4
	entryHasType  = 1 << 5

	knownEntryFlags = 1<<6 - 1
)

// Limits for one frame. They bound the memory of a decoded frame (P6), and are part of the format.
const (
	maxFrameMessages = 1 << 16
	maxFrameEntries  = 1 << 20
)

// isPeerMessage reports whether members send Raft messages of this type in frames of messages.
func isPeerMessage(t raftpb.MessageType) bool {
	switch t {
	case raftpb.MsgApp, raftpb.MsgAppResp, raftpb.MsgVote, raftpb.MsgVoteResp, raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp,
		raftpb.MsgTransferLeader, raftpb.MsgTimeoutNow, raftpb.MsgReadIndex, raftpb.MsgReadIndexResp, raftpb.MsgPreVote, raftpb.MsgPreVoteResp:
		return true
	}
	return false
}

// appendMessage appends the encoding of m, whose sender is self.
func appendMessage(b []byte, m *Message, self ident.MemberID) []byte {
	b = append(b, byte(m.Kind))
	if m.Kind != KindRaft {
		return codec.AppendSpan(b, m.Payload)
	}
	return appendRaft(b, m.Raft, self)
}

// appendRaft appends a Raft message: its type, a bit for each field that is set, and these fields. The
// receiver, and the sender if it is self, follow from the connection.
func appendRaft(b []byte, m *raftpb.Message, self ident.MemberID) []byte {
	t := m.GetType()
	if !isPeerMessage(t) {
		invariant.Check(false, "a raft message of the type %v does not go to another member this way", t)
	}
	var fields uint64
	set := func(bit uint64, present bool) {
		if present {
			fields |= bit
		}
	}
	set(hasFrom, m.From != nil && *m.From != uint64(self))
	set(hasTerm, m.Term != nil)
	set(hasLogTerm, m.LogTerm != nil)
	set(hasIndex, m.Index != nil)
	set(hasCommit, m.Commit != nil)
	set(hasVote, m.Vote != nil)
	set(hasReject, m.Reject != nil)
	set(isReject, m.GetReject())
	set(hasRejectHint, m.RejectHint != nil)
	set(hasContext, m.Context != nil)
	set(hasEntries, len(m.Entries) > 0)
	b = append(b, byte(t))
	b = binary.AppendUvarint(b, fields)
	for _, f := range [...]struct {
		bit   uint64
		value *uint64
	}{{hasFrom, m.From}, {hasTerm, m.Term}, {hasLogTerm, m.LogTerm}, {hasIndex, m.Index}, {hasCommit, m.Commit}, {hasVote, m.Vote}, {hasRejectHint, m.RejectHint}} {
		if fields&f.bit != 0 {
			b = binary.AppendUvarint(b, *f.value)
		}
	}
	if fields&hasContext != 0 {
		b = codec.AppendSpan(b, m.Context)
	}
	if fields&hasEntries != 0 {
		b = binary.AppendUvarint(b, uint64(len(m.Entries)))
		for _, e := range m.Entries {
			b = appendEntry(b, e)
		}
	}
	return b
}

// appendEntry appends a Raft entry: a byte with its type and a flag for each field that is set, then these fields.
func appendEntry(b []byte, e *raftpb.Entry) []byte {
	at := len(b)
	b = append(b, 0)
	var flags byte
	if e.Type != nil {
		flags |= entryHasType | byte(*e.Type)&entryType
	}
	if e.Term != nil {
		flags |= entryHasTerm
		b = binary.AppendUvarint(b, *e.Term)
	}
	if e.Index != nil {
		flags |= entryHasIndex
		b = binary.AppendUvarint(b, *e.Index)
	}
	if e.Data != nil {
		flags |= entryHasData
		b = codec.AppendSpan(b, e.Data)
	}
	b[at] = flags
	return b
}

// messagesDecoder decodes the frames of messages of one connection, in order.
type messagesDecoder struct {
	from, to ident.MemberID
	// zeroCopy is true if bodies are not reused. Then messages refer to the body instead of copies.
	zeroCopy bool
}

// decode returns the messages of a body, or an error that wraps errFrame.
func (md *messagesDecoder) decode(body []byte) ([]Message, error) {
	d := new(codec.NewReader(body))
	var ms []Message
	entries := 0
	for d.Left() > 0 {
		if len(ms) == maxFrameMessages {
			return nil, fmt.Errorf("%w: more than %d messages in a frame", errFrame, maxFrameMessages)
		}
		m := Message{From: md.from, To: md.to, Kind: Kind(d.Byte())}
		var err error
		switch m.Kind {
		case KindRaft:
			if m.Raft, err = md.raft(d, &entries); err != nil {
				return nil, err
			}
		case KindForward, KindRefused, KindDigest, KindHealth:
			m.Payload = md.keep(d.Span())
		default:
			return nil, fmt.Errorf("%w: a message of the unknown kind %d", errFrame, m.Kind)
		}
		if d.Failed {
			return nil, fmt.Errorf("%w: message %d of a frame of %d bytes ends too early", errFrame, len(ms), len(body))
		}
		ms = append(ms, m)
	}
	return ms, nil
}

// keep returns bytes of the body that a message may keep: b itself, or a copy if the body is reused.
func (md *messagesDecoder) keep(b []byte) []byte {
	if md.zeroCopy {
		return b
	}
	return slices.Clone(b)
}

// raftMessage is a Raft message together with the values of its fields, so that it needs one allocation.
type raftMessage struct {
	m                                                    raftpb.Message
	t                                                    raftpb.MessageType
	to, from, term, logTerm, index, commit, vote, hinted uint64
	reject                                               bool
}

type raftEntry struct {
	e           raftpb.Entry
	t           raftpb.EntryType
	term, index uint64
}

// raft reads what appendRaft writes. entries counts the Raft entries of the whole frame.
func (md *messagesDecoder) raft(d *codec.Reader, entries *int) (*raftpb.Message, error) {
	r := &raftMessage{to: uint64(md.to), from: uint64(md.from)}
	m := &r.m
	r.t = raftpb.MessageType(d.Byte())
	if !isPeerMessage(r.t) && !d.Failed {
		return nil, fmt.Errorf("%w: a raft message of the type %v", errFrame, r.t)
	}
	m.Type, m.To, m.From = &r.t, &r.to, &r.from
	fields := d.Uvarint()
	if fields&^knownFields != 0 || fields&isReject != 0 && fields&hasReject == 0 {
		return nil, fmt.Errorf("%w: a raft message with the fields %#x", errFrame, fields)
	}
	if fields&hasFrom != 0 {
		// A follower forwards MsgTransferLeader, in which From is the member that is to lead. In
		// all other messages From must be the sender (P5).
		if r.from = d.Uvarint(); r.t != raftpb.MsgTransferLeader {
			return nil, fmt.Errorf("%w: a raft message (%v) in the name of member %x", errFrame, r.t, r.from)
		}
	}
	for _, f := range [...]struct {
		bit   uint64
		value *uint64
		field **uint64
	}{{hasTerm, &r.term, &m.Term}, {hasLogTerm, &r.logTerm, &m.LogTerm}, {hasIndex, &r.index, &m.Index},
		{hasCommit, &r.commit, &m.Commit}, {hasVote, &r.vote, &m.Vote}, {hasRejectHint, &r.hinted, &m.RejectHint}} {
		if fields&f.bit != 0 {
			*f.value = d.Uvarint()
			*f.field = f.value
		}
	}
	if fields&hasReject != 0 {
		r.reject = fields&isReject != 0
		m.Reject = &r.reject
	}
	if fields&hasContext != 0 {
		m.Context = md.keep(d.Span())
	}
	if fields&hasEntries != 0 {
		var err error
		if m.Entries, err = md.entries(d, entries); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// entriesBlock is the number of entries that are allocated at once, so that a large count alone costs little (P6).
const entriesBlock = 256

// entries reads the entries of one message. It allocates them in blocks, so that a wrong count costs little memory.
func (md *messagesDecoder) entries(d *codec.Reader, entries *int) ([]*raftpb.Entry, error) {
	count := d.Uvarint()
	if count > uint64(maxFrameEntries-*entries) || count > uint64(d.Left()) {
		return nil, fmt.Errorf("%w: %d entries, which is more than fit", errFrame, count)
	}
	*entries += int(count)
	list := make([]*raftpb.Entry, 0, min(count, entriesBlock))
	var block []raftEntry
	for left := int(count); left > 0 && !d.Failed; left-- {
		if len(block) == 0 {
			block = make([]raftEntry, min(left, entriesBlock))
		}
		r := &block[0]
		block = block[1:]
		if err := md.entry(d, r); err != nil {
			return nil, err
		}
		list = append(list, &r.e)
	}
	return list, nil
}

// entry reads what appendEntry writes into r. It refuses unknown flags and types.
func (md *messagesDecoder) entry(d *codec.Reader, r *raftEntry) error {
	flags := d.Byte()
	if flags&^knownEntryFlags != 0 || flags&entryHasType == 0 && flags&entryType != 0 || flags&entryType == entryType {
		return fmt.Errorf("%w: an entry with the flags %#x", errFrame, flags)
	}
	e := &r.e
	if flags&entryHasType != 0 {
		r.t = raftpb.EntryType(flags & entryType)
		e.Type = &r.t
	}
	if flags&entryHasTerm != 0 {
		r.term = d.Uvarint()
		e.Term = &r.term
	}
	if flags&entryHasIndex != 0 {
		r.index = d.Uvarint()
		e.Index = &r.index
	}
	if flags&entryHasData != 0 {
		e.Data = md.keep(d.Span())
	}
	return nil
}
