package health

import (
	"encoding/binary"
	"errors"
	"math"
	"time"

	"holdfast/internal/cluster/admission"
	"holdfast/internal/cluster/quorum"
	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
)

// Both versions of a report have the same fields. docs/dev/formats/transport.md has the format.
const (
	fixedVersion = 1 // each number has 8 bytes, and durations are in nanoseconds
	shortVersion = 2 // numbers are uvarints, and durations are in milliseconds; that takes a third of the bytes
)

const (
	maxLinks   = 255
	maxWaiting = 24 * time.Hour // keeps the arithmetic with a reported time in range
)

// encode returns r in the form of r.Version.
func (r *report) encode() []byte {
	w := new(wire)
	r.fields(w)
	if r.claimFields(w); r.arbiter != (Arbitration{}) {
		r.arbiterFields(w)
	}
	return w.out
}

var errReport = errors.New("the health report is too short or has an unknown version")

// decodeReport ignores bytes after the last field, so that later releases can add fields.
func decodeReport(b []byte) (r report, err error) {
	w := &wire{in: new(codec.NewReader(b))}
	r.fields(w)
	if r.Version == fixedVersion && w.in.Left() == 0 {
		// Release 0.9.0 makes no claim. Whatever its log has, it is older than any log of the next term.
		r.claim, r.wholeClaim = quorum.Claim{Term: r.Term + 1, End: ident.Position{Term: r.Term + 1}}, true
	} else {
		r.claimFields(w)
		r.claim.Voters = quorum.VotersOf(r.claim.Voters.Incoming, r.claim.Voters.Outgoing)
	}
	if w.in.Left() > 0 {
		r.arbiterFields(w)
	}
	if w.in.Failed || r.Version != fixedVersion && r.Version != shortVersion {
		return report{}, errReport
	}
	r.Waiting = min(max(r.Waiting, 0), maxWaiting)
	r.Patience = min(r.Patience, maxWaiting)
	return r, nil
}

// fields writes or reads the fields before the claim.
func (r *report) fields(w *wire) {
	small(w, &r.Version)
	w.short = r.Version == shortVersion
	small(w, &r.Fault)
	small(w, &r.Standing)
	w.flag(&r.Accepts)
	small(w, &r.Pauses)
	links := list(w, &r.links)
	number(w, &r.Term)
	fixed(w, &r.Leader)
	number(w, &r.Applied)
	w.duration(&r.Waiting)
	for i := range links {
		fixed(w, &links[i].Peer)
		w.duration(&links[i].Silence)
		w.duration(&links[i].Up)
	}
	w.duration(&r.Patience)
	w.flag(&r.Ample)
	number(w, &r.Time)
	if w.in != nil {
		r.sent = make([]uint64, len(links))
	}
	for i := range links {
		number(w, &r.sent[i])
	}
	w.flag(&r.offer.Open)
	for _, room := range []*admission.Room{&r.offer.Quota, &r.offer.Disk} {
		number(w, &room.Size)
		number(w, &room.Left)
	}
	number(w, &r.settled)
	number(w, &r.expiryRoom)
	number(w, &r.footprint)
	w.flag(&r.history.Unset)
	number(w, &r.history.LeastGain)
	number(w, &r.history.Audited)
}

func (r *report) claimFields(w *wire) {
	c := &r.claim
	uvarint(w, &c.Reached.Index)
	uvarint(w, &c.Reached.Term)
	if w.flag(&r.wholeClaim); !r.wholeClaim {
		return
	}
	number(w, &c.Term)
	number(w, &c.End.Index)
	number(w, &c.End.Term)
	w.flag(&c.Unsure)
	incoming := list(w, &c.Voters.Incoming)
	outgoing := list(w, &c.Voters.Outgoing)
	for _, voters := range [][]ident.MemberID{incoming, outgoing} {
		for i := range voters {
			fixed(w, &voters[i])
		}
	}
}

func (r *report) arbiterFields(w *wire) {
	w.flag(&r.arbiter.Alone)
	w.flag(&r.arbiter.Able)
	w.flag(&r.arbiter.OtherCurrent)
}

// wire reads fields from in, or appends them to out if in is nil. So one list of the fields serves both directions.
// Writing never changes a field, because the claim shares its memory with other goroutines.
type wire struct {
	in    *codec.Reader
	out   []byte
	short bool // the report has shortVersion
}

// small is a field of one byte.
func small[T ~uint8](w *wire, v *T) {
	if w.in != nil {
		*v = T(w.in.Byte())
	} else {
		w.out = append(w.out, byte(*v))
	}
}

// fixed is a field of eight bytes. Ids are random, so they would not be shorter as uvarints.
func fixed[T ~uint64 | ~int64](w *wire, v *T) {
	if w.in != nil {
		*v = T(w.in.Uint64())
	} else {
		w.out = binary.BigEndian.AppendUint64(w.out, uint64(*v))
	}
}

func uvarint[T ~uint64 | ~int64](w *wire, v *T) {
	if w.in != nil {
		*v = T(w.in.Uvarint())
	} else {
		w.out = binary.AppendUvarint(w.out, uint64(*v))
	}
}

// number is a field whose form depends on the version.
func number[T ~uint64 | ~int64](w *wire, v *T) {
	if w.short {
		uvarint(w, v)
	} else {
		fixed(w, v)
	}
}

// list is the length of a list, in one byte. It returns the elements that the caller must then write or read.
func list[T any](w *wire, elements *[]T) []T {
	n := uint8(min(len(*elements), maxLinks))
	if small(w, &n); w.in != nil {
		*elements = make([]T, n)
	}
	return (*elements)[:n]
}

func (w *wire) flag(v *bool) {
	switch {
	case w.in != nil:
		*v = w.in.Byte() != 0
	case *v:
		w.out = append(w.out, 1)
	default:
		w.out = append(w.out, 0)
	}
}

// duration rounds up to milliseconds in a short report, because link.Up must be 0 only for a link that is down.
func (w *wire) duration(d *time.Duration) {
	const unit = time.Millisecond
	switch {
	case !w.short:
		fixed(w, d)
	case w.in != nil:
		*d = time.Duration(min(w.in.Uvarint(), uint64(math.MaxInt64/unit))) * unit
	default:
		w.out = binary.AppendUvarint(w.out, uint64((max(*d, 0)+unit-1)/unit))
	}
}
