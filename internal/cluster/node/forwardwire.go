package node

import (
	"encoding/binary"
	"errors"
	"fmt"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// Payloads of the messages between the nodes of two members. The transport's frames have checksums.
// Numbers are unsigned varints in their shortest form.
//
//	forward   'F' | version (1 byte: 1) | term | number | an entry (internal/state/command) with the commands
//	refused   'R' | version (1 byte: 1) | reason (1 byte) | term | length of text | text | count | sequences, each but
//	          the first as its distance from the one before
//
// A forward is valid only for the leader of its term. Its number increases by one with each forward of
// one run of the member. So the leader can tell a forward that was delivered twice from two forwards.

const (
	forwardMagic     = 'F'
	refusedMagic     = 'R'
	payloadVersion   = 1
	maxRejectionText = 1024 // of a refusal's text
)

// errPayload means that a payload from another member is invalid.
var errPayload = errors.New("a message of another member cannot be read")

// forward holds commands that are sent to the leader of a term.
type forward struct {
	term     ident.Term
	number   uint64
	boot     uint64 // of the member that sends the commands
	commands []command.Command
}

func (f *forward) sequences() []uint64 { return sequencesOf(f.commands) }

func sequencesOf(commands []command.Command) []uint64 {
	list := make([]uint64, 0, len(commands))
	for i := range commands {
		list = append(list, commands[i].Origin.Sequence)
	}
	return list
}

// appendForwardHeader appends the part before the commands, which the caller adds by encoder.
func appendForwardHeader(dst []byte, encoder *command.Encoder, term ident.Term, number uint64, commands int) []byte {
	dst = append(dst, forwardMagic, payloadVersion)
	dst = binary.AppendUvarint(dst, uint64(term))
	dst = binary.AppendUvarint(dst, number)
	return encoder.AppendHeader(dst, 0, 0, commands)
}

// decodeForward decodes a batch of commands that a follower has forwarded to
// the leader. Their payloads alias b. There must be at least one, and all must
// come from one run of one member.
func decodeForward(b []byte) (forward, error) {
	r := openPayload(b, forwardMagic)
	f := forward{term: ident.Term(r.Uvarint()), number: r.Uvarint()}
	if r.Failed {
		return forward{}, fmt.Errorf("%w: a forward that is cut off, or of an unknown version", errPayload)
	}
	e, err := command.DecodeEntry(r.Rest())
	switch {
	case err != nil:
		return forward{}, fmt.Errorf("%w: a forward: %w", errPayload, err)
	case e.Elapsed != 0 || e.Wall != 0 || len(e.Commands) == 0:
		return forward{}, fmt.Errorf("%w: a forward without commands, or with a time", errPayload)
	}
	for i := range e.Commands[1:] {
		if a, b := e.Commands[i].Origin, e.Commands[i+1].Origin; a.Member != b.Member || a.Boot != b.Boot {
			return forward{}, fmt.Errorf("%w: a forward with commands of several members", errPayload)
		}
	}
	f.commands, f.boot = e.Commands, e.Commands[0].Origin.Boot
	return f, nil
}

// rejectReason tells why a leader refused commands.
type rejectReason uint8

const (
	// rejectRetry: the member does not lead in that term or is about to hand over. The commands may
	// be sent to the next leader.
	rejectRetry rejectReason = 1
	// rejectBusy: the leader's queue is full. The callers get ErrTooManyRequests.
	rejectBusy rejectReason = 2
	// rejectError: the text gives the reason. It is the text of one of forwardErrors.
	rejectError rejectReason = 3
)

// rejection lists commands of a term that a leader has certainly not appended.
type rejection struct {
	reason    rejectReason
	term      ident.Term
	text      string
	sequences []uint64 // ascending
}

// appendRejection encodes a leader's refusal of forwarded commands. Their
// ascending sequence numbers are written as differences.
func appendRejection(dst []byte, f *rejection) []byte {
	dst = append(dst, refusedMagic, payloadVersion, byte(f.reason))
	dst = binary.AppendUvarint(dst, uint64(f.term))
	text := f.text[:min(len(f.text), maxRejectionText)]
	dst = codec.AppendSpan(dst, text)
	dst = binary.AppendUvarint(dst, uint64(len(f.sequences)))
	before := uint64(0)
	for _, s := range f.sequences {
		dst = binary.AppendUvarint(dst, s-before)
		before = s
	}
	return dst
}

// decodeRejection decodes a leader's refusal of forwarded commands. It accepts
// only known reasons, ascending sequence numbers and no trailing bytes.
func decodeRejection(b []byte) (rejection, error) {
	r := openPayload(b, refusedMagic)
	f := rejection{reason: rejectReason(r.Byte()), term: ident.Term(r.Uvarint()), text: string(r.Span())}
	before := uint64(0)
	for range r.Count(1) {
		next := before + r.Uvarint()
		r.Failed = r.Failed || next <= before
		f.sequences, before = append(f.sequences, next), next
	}
	switch {
	case !r.Done() || len(f.sequences) == 0 || len(f.text) > maxRejectionText:
		return rejection{}, fmt.Errorf("%w: a refusal that is malformed, or of an unknown version", errPayload)
	case f.reason < rejectRetry || f.reason > rejectError:
		return rejection{}, fmt.Errorf("%w: a refusal for reason %d", errPayload, f.reason)
	}
	return f, nil
}

// openPayload returns a reader of the fields of a payload. It has failed unless magic byte and version are the expected ones.
func openPayload(b []byte, magic byte) codec.Reader {
	r := codec.NewReader(b)
	r.Failed = r.Byte() != magic || r.Byte() != payloadVersion
	return r
}
