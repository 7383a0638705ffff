package transport

import (
	"errors"
	"strings"
	"testing"

	"holdfast/internal/lib/ident"
)

func (o Outcome) word() string {
	var words []string
	for _, part := range []struct {
		is   bool
		word string
	}{
		{o.Records, "records"}, {o.Survey, "surveys"},
		{errors.Is(o.Stop, ErrRemoved), "removed"}, {errors.Is(o.Stop, ErrDataLost), "lost"},
	} {
		if part.is {
			words = append(words, part.word)
		}
	}
	return strings.Join(words, " ")
}

// The table has what the members 1 and 2 do when 1 calls, and when 2 calls (P8, P10).
func TestGreet(t *testing.T) {
	type change = func(one, two *Party)
	var (
		stale    change = func(_, two *Party) { two.Met[1] = 99 }
		mutual   change = func(one, _ *Party) { one.Met[2] = 98 }
		met      change = func(one, _ *Party) { one.Met[2] = 20 }
		removed  change = func(_, two *Party) { two.Removed = []ident.MemberID{1} }
		restored change = func(one, _ *Party) { one.Hello.Restored = true }
		empty    change = func(_, two *Party) { two.Hello.BeganEmpty = true }
		outsider change = func(one, _ *Party) { one.Outsider = true }
		recovery change = func(one, _ *Party) { one.Hello.Recovery = 5 }
		other    change = func(one, _ *Party) { one.Identity.Cluster++ }
	)
	for name, c := range map[string]struct {
		changes []change
		want    string
	}{
		"a first contact":              {nil, "records/records, records/records"},
		"a new member":                 {[]change{outsider}, "records/records, records/records"},
		"another cluster":              {[]change{other, stale, removed}, "/, /"},
		"lost data":                    {[]change{stale}, "lost/, records lost/"},
		"two foundings":                {[]change{stale, mutual}, "/, /"},
		"removed":                      {[]change{removed}, "removed/, records/records"},
		"removed by another founding":  {[]change{removed, mutual}, "/, /lost"},
		"a recovery":                   {[]change{recovery, stale, removed}, "surveys/surveys, surveys/surveys"},
		"restored":                     {[]change{restored, stale}, "surveys lost/, surveys lost/"},
		"restored, removed before":     {[]change{restored, removed}, "surveys lost/, records/records"},
		"restored, removed afterwards": {[]change{restored, removed, met}, "removed/, records/records"},
		"restored and empty":           {[]change{restored, empty}, "/, /"},
		"a stale non-member":           {[]change{outsider, stale}, "surveys lost/, surveys lost/"},
		"removed by a non-member":      {[]change{outsider, removed}, "removed/, records/records"},
	} {
		one := Party{Identity: ident.Identity{Cluster: 7, Member: 1, Incarnation: 10}, Met: map[ident.MemberID]uint64{}}
		two := Party{Identity: ident.Identity{Cluster: 7, Member: 2, Incarnation: 20}, Met: map[ident.MemberID]uint64{}}
		for _, apply := range c.changes {
			apply(&one, &two)
		}
		oneCalling, twoCalled := Greet(one, two, 2)
		twoCalling, oneCalled := Greet(two, one, 1)
		got := oneCalling.word() + "/" + twoCalled.word() + ", " + oneCalled.word() + "/" + twoCalling.word()
		if got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

// A restored and forced member has the first id of its URL again, and has removed all others. The member that calls
// that URL expects a later id, but it has met the first one too, with another directory.
func TestRemovalByEarlierID(t *testing.T) {
	caller := Party{Identity: ident.Identity{Cluster: 7, Member: 1, Incarnation: 10},
		Met: map[ident.MemberID]uint64{2: 20}}
	callee := Party{Identity: ident.Identity{Cluster: 7, Member: 2}, Removed: []ident.MemberID{1}}
	for incarnation, want := range map[uint64]string{20: "removed", 21: ""} {
		callee.Identity.Incarnation = incarnation
		if got, _ := Greet(caller, callee, 3); got.word() != want {
			t.Errorf("beside the directory %d the outcome is %q, want %q", incarnation, got.word(), want)
		}
	}
}

// A member tells a stale non-member that it has another cluster, unless it was restored.
func TestAnswerToStaleNonMember(t *testing.T) {
	stale := Party{Identity: ident.Identity{Cluster: 7, Member: 2, Incarnation: 20}}
	stale.Met = map[ident.MemberID]uint64{1: 99}
	for restored, want := range map[bool]status{false: statusWrongCluster, true: statusDataLost} {
		p := Party{Identity: ident.Identity{Cluster: 7, Member: 1, Incarnation: 10}, Outsider: true}
		p.Hello.Restored = restored
		if w, _ := p.answer(stale.hello(1, ClassUrgent)); w.status != want {
			t.Errorf("restored: %v, the answer is %q", restored, w.status)
		}
	}
}

// A restored member and one that began empty are both told which of them is which (P10).
func TestRefusalOfOtherFirstState(t *testing.T) {
	restored := Party{Identity: ident.Identity{Cluster: 7, Member: 1, Incarnation: 10}, Hello: Hello{Restored: true}}
	empty := Party{Identity: ident.Identity{Cluster: 7, Member: 2, Incarnation: 20}, Hello: Hello{BeganEmpty: true}}
	for want, parties := range map[string][2]Party{
		"this member was restored, but member 2 began empty": {restored, empty},
		"member 1 was restored, but this member began empty": {empty, restored},
	} {
		h := parties[0].hello(parties[1].Identity.Member, ClassUrgent)
		w, _ := parties[1].answer(h)
		if err := parties[0].conclude(h, w, "URL"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the refusal is %v, want %q", err, want)
		}
	}
}
