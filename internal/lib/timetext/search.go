package timetext

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// MaxSkew is how far a clock may go back, as after a change of the leader, before that counts as a jump.
const MaxSkew = 2 * time.Second

// maxNamed is how many candidates an error names.
const maxNamed = 10

// ErrAmbiguous means that a time may stand for several states.
var ErrAmbiguous = errors.New("the time is ambiguous, because a clock was set back")

// Record is a state of a cluster, with the time that a clock showed for it.
type Record struct {
	Time     time.Time
	Revision int64
	Index    uint64 // tells the caller's records of one revision apart
	Steady   bool   // one clock is known to have run from the previous record to this one, without a jump
}

func (r Record) String() string { return fmt.Sprintf("revision %d at %s", r.Revision, Point(r.Time)) }

// Span is two records that follow each other, or one record twice.
type Span struct{ From, To Record }

// Search finds the record that a time stands for, although clocks may have jumped (Z3). Set Time, call Add for all
// records in the order in which they were made, and then call Result. It keeps only a few of them.
type Search struct {
	Time  time.Time
	Jumps []Span // where the clock went back

	last    Record
	clock   time.Time // of last, but it ignores steps back within MaxSkew
	printed Record    // for which Point writes Time
	passes  []Span    // in which the clock went past Time
	nearest Span      // the records with the nearest times on both sides, whatever their order
	below   time.Time // the clock at nearest.From
}

// Add takes the next record.
func (s *Search) Add(r Record) {
	before := s.clock
	if before.Sub(r.Time) > MaxSkew {
		s.Jumps, s.clock = append(s.Jumps, Span{s.last, r}), r.Time
	} else if r.Time.After(before) {
		s.clock = r.Time
	}
	if s.Time.Nanosecond() != 0 && !r.Time.After(s.Time) && !RoundUp(r.Time, time.Microsecond).Before(s.Time) {
		s.printed = r
	}
	later := s.clock.After(s.Time)
	if later && !before.IsZero() && !before.After(s.Time) {
		s.passes = append(s.passes, Span{s.last, r})
	}
	if later && (s.nearest.To.Time.IsZero() || s.clock.Before(s.nearest.To.Time)) {
		s.nearest.To = r
	} else if !later && !s.clock.Before(s.below) {
		s.nearest.From, s.below = r, s.clock
	}
	s.last = r
}

// Result returns the records between which the time lies. From is the state of that time. The Span is zero if all
// records are later. The error is ErrAmbiguous, with the candidates.
//
// A clock that went past the time has either shown it or jumped over it. A steady one has shown it. Any other is
// believed only if no record from elsewhere in the history has a time between its two.
func (s *Search) Result() (Span, error) {
	steady := slices.DeleteFunc(slices.Clone(s.passes), func(p Span) bool { return !p.To.Steady })
	switch {
	case s.below.IsZero() || !s.printed.Time.IsZero():
		return Span{s.printed, s.printed}, nil
	case len(s.passes) == 0:
		return Span{s.last, s.last}, nil
	case len(steady) == 1:
		return steady[0], nil
	case len(steady) == 0 && slices.Contains(s.passes, s.nearest):
		return s.nearest, nil
	}
	spans := steady
	if len(steady) == 0 { // the time may lie where the clock was wrong
		spans = slices.Concat(s.passes, s.Jumps, []Span{s.nearest})
	}
	var names []string
	for _, span := range spans {
		if name := span.From.String(); len(names) < maxNamed && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return Span{}, fmt.Errorf("%w; give a revision, or the exact time of one of these: %s", ErrAmbiguous, strings.Join(names, ", "))
}
