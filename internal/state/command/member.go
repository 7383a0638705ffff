package command

import (
	"errors"
	"math"

	"google.golang.org/protobuf/encoding/protowire"

	"holdfast/internal/lib/ident"
)

// MemberPublish sets the name and the client URLs of a member. Each member proposes it for itself after it has started.
type MemberPublish struct {
	ID         ident.MemberID
	Name       string
	ClientURLs []string
}

// MemberUpdate changes the peer URLs of a member. It does not change Raft's configuration.
type MemberUpdate struct {
	ID       ident.MemberID
	PeerURLs []string
}

// MemberOp is what a MemberChange does to one member. The numbers are part of the entry format.
type MemberOp uint8

const (
	AddVoter      MemberOp = 1 // adds a member that votes at once
	AddLearner    MemberOp = 2 // adds a member that receives the log but does not vote
	PromoteMember MemberOp = 3 // makes a learner a voter
	RemoveMember  MemberOp = 4
)

// MemberStep is one step of a MemberChange.
type MemberStep struct {
	Op       MemberOp
	ID       ident.MemberID
	PeerURLs []string // only for a member that is added
}

// MemberChange adds, promotes or removes members. Either all steps happen or none. It is the
// context of a change of Raft's configuration and never in an entry with other commands.
type MemberChange struct{ Steps []MemberStep }

// ErrMemberChange refuses a membership change that is invalid in every version.
var ErrMemberChange = errors.New("a change of the membership has no step, an unknown one, or two for one member")

// Check returns ErrMemberChange if there is no step, a step has an unknown operation or no id, or
// two steps have the same member.
func (c *MemberChange) Check() error {
	if len(c.Steps) == 0 {
		return ErrMemberChange
	}
	for i, s := range c.Steps {
		if s.Op < AddVoter || s.Op > RemoveMember || s.ID == 0 {
			return ErrMemberChange
		}
		for _, before := range c.Steps[:i] {
			if before.ID == s.ID {
				return ErrMemberChange
			}
		}
	}
	return nil
}

// AlarmAction has the numbers of the etcd API. AlarmGet is never proposed.
type AlarmAction int32

const (
	AlarmGet   AlarmAction = 0
	AlarmRaise AlarmAction = 1
	AlarmClear AlarmAction = 2
)

// AlarmType has the numbers of the etcd API.
type AlarmType int32

const (
	AlarmNone    AlarmType = 0
	AlarmNoSpace AlarmType = 1 // commands that make the store grow are refused
	AlarmCorrupt AlarmType = 2 // the member's state differs from that of the majority

	// AlarmDowngrade is not an alarm of the API, but it is stored as an alarm of member 0. It means
	// that Maintenance.Downgrade has requested the previous minor version for the cluster.
	AlarmDowngrade AlarmType = 100
)

// Alarm raises or clears an alarm of one member.
type Alarm struct {
	Action AlarmAction
	Member ident.MemberID
	Type   AlarmType
}

// VersionRaise raises the machine version, the rules by which all members apply entries, beginning with the next entry.
// A version that is not higher than the current one changes nothing.
type VersionRaise struct{ Version uint32 }

// AppendMemberPublish appends p: id 1, name 2, and field 3 for each client URL.
func AppendMemberPublish(dst []byte, p *MemberPublish) []byte {
	dst = appendNumber(dst, 1, int64(p.ID))
	dst = appendBytes(dst, 2, []byte(p.Name))
	return appendStrings(dst, 3, p.ClientURLs)
}

// AppendMemberUpdate appends u as an etcdserverpb.MemberUpdateRequest.
func AppendMemberUpdate(dst []byte, u *MemberUpdate) []byte {
	return appendStrings(appendNumber(dst, 1, int64(u.ID)), 2, u.PeerURLs)
}

// AppendAlarm appends a as an etcdserverpb.AlarmRequest.
func AppendAlarm(dst []byte, a *Alarm) []byte {
	dst = appendNumber(dst, 1, int64(a.Action))
	dst = appendNumber(dst, 2, int64(a.Member))
	return appendNumber(dst, 3, int64(a.Type))
}

// AppendVersionRaise appends r: version 1.
func AppendVersionRaise(dst []byte, r *VersionRaise) []byte {
	return appendNumber(dst, 1, int64(r.Version))
}

// AppendMemberChange appends c: field 1 for each step, which is a message of operation 1, id 2, and
// field 3 for each peer URL.
func AppendMemberChange(dst []byte, c *MemberChange) []byte {
	for i := range c.Steps {
		s := &c.Steps[i]
		dst = appendMessage(dst, 1, func(dst []byte) []byte {
			dst = appendNumber(dst, 1, int64(s.Op))
			dst = appendNumber(dst, 2, int64(s.ID))
			return appendStrings(dst, 3, s.PeerURLs)
		})
	}
	return dst
}

// In the decoders of this file, known is false if b holds a field or value that this build does not know.

// DecodeMemberPublish reads what AppendMemberPublish writes. The strings are copies.
func DecodeMemberPublish(b []byte) (p MemberPublish, known bool, err error) {
	var d decoder
	for d.next(&b) {
		switch d.tag {
		case 1<<3 | wireVarint:
			p.ID = ident.MemberID(d.number)
		case 2<<3 | wireBytes:
			p.Name = string(d.bytes)
		case 3<<3 | wireBytes:
			p.ClientURLs = append(p.ClientURLs, string(d.bytes))
		default:
			d.lossy = true
		}
	}
	return decoded(&d, p)
}

// DecodeMemberUpdate reads what AppendMemberUpdate writes. The strings are copies.
func DecodeMemberUpdate(b []byte) (u MemberUpdate, known bool, err error) {
	var d decoder
	for d.next(&b) {
		switch d.tag {
		case 1<<3 | wireVarint:
			u.ID = ident.MemberID(d.number)
		case 2<<3 | wireBytes:
			u.PeerURLs = append(u.PeerURLs, string(d.bytes))
		default:
			d.lossy = true
		}
	}
	return decoded(&d, u)
}

// DecodeAlarm reads an etcdserverpb.AlarmRequest.
func DecodeAlarm(b []byte) (a Alarm, known bool, err error) {
	var d decoder
	for d.next(&b) {
		switch d.tag {
		case 1<<3 | wireVarint:
			a.Action = AlarmAction(d.number)
		case 2<<3 | wireVarint:
			a.Member = ident.MemberID(d.number)
		case 3<<3 | wireVarint:
			a.Type = AlarmType(d.number)
		default:
			d.lossy = true
		}
	}
	return decoded(&d, a)
}

// DecodeVersionRaise reads what AppendVersionRaise writes.
func DecodeVersionRaise(b []byte) (r VersionRaise, known bool, err error) {
	var d decoder
	for d.next(&b) {
		if d.expect(1<<3 | wireVarint) {
			r.Version = uint32(d.number)
			d.require(d.number <= math.MaxUint32)
		}
	}
	return decoded(&d, r)
}

// DecodeMemberChange reads what AppendMemberChange writes. The strings are copies.
func DecodeMemberChange(b []byte) (c MemberChange, known bool, err error) {
	var d decoder
	for d.next(&b) {
		if d.expect(1<<3 | wireBytes) {
			c.Steps = append(c.Steps, d.memberStep(d.bytes))
		}
	}
	return decoded(&d, c)
}

func (d *decoder) memberStep(b []byte) (s MemberStep) {
	for d.next(&b) {
		switch d.tag {
		case 1<<3 | wireVarint:
			s.Op = MemberOp(d.number)
			d.require(d.number <= math.MaxUint8)
		case 2<<3 | wireVarint:
			s.ID = ident.MemberID(d.number)
		case 3<<3 | wireBytes:
			s.PeerURLs = append(s.PeerURLs, string(d.bytes))
		default:
			d.lossy = true
		}
	}
	return s
}

// appendStrings appends a field for each string. It includes empty strings, to keep the positions of the others.
func appendStrings(dst []byte, number protowire.Number, list []string) []byte {
	for _, s := range list {
		dst = protowire.AppendTag(dst, number, protowire.BytesType)
		dst = protowire.AppendString(dst, s)
	}
	return dst
}
