package quorum

import (
	"slices"
	"testing"
	"time"

	"holdfast/internal/lib/ident"
)

func ids(list ...ident.MemberID) []ident.MemberID { return list }

var (
	east     = Voters{Incoming: ids(1, 2, 3)}
	west     = Voters{Incoming: ids(4, 5, 6)}
	demoting = Voters{Incoming: ids(4, 5, 6), Outgoing: ids(1, 2, 3, 4, 5, 6)}
)

// at returns the views of members that have the same configuration, and logs that end at index.
func at(index ident.Index, voters Voters, members ...ident.MemberID) (views []View) {
	for _, id := range members {
		views = append(views, View{Member: id, Voters: voters, Log: ident.Position{Term: 1, Index: index}})
	}
	return views
}

// Q1, Q2.
func TestJudge(t *testing.T) {
	none, majority := Verdict{}, Verdict{Majority: true}
	and := slices.Concat[[]View]
	for name, c := range map[string]struct {
		views []View
		want  Verdict
	}{
		"no answer":                      {nil, none},
		"one of three":                   {at(9, east, 1), none},
		"one of three at two addresses":  {at(9, east, 1, 1), none},
		"two of three in an election":    {and(at(9, east, 1), at(7, east, 2)), majority},
		"two of four":                    {at(9, Voters{Incoming: ids(1, 2, 3, 4)}, 1, 2), none},
		"a voter and observers":          {at(9, east, 1, 4, 5, 6), none},
		"an observer with a leader":      {[]View{{Member: 4, Led: true}, {Member: 5}}, Verdict{Led: true}},
		"a voter that tells nothing":     {and(at(9, east, 1), []View{{Member: 2}}), majority},
		"only members that tell nothing": {[]View{{Member: 1}, {Member: 2}}, none},
		"the incoming half":              {at(9, demoting, 4, 5, 6), none},
		"the outgoing half":              {at(9, demoting, 1, 2, 3, 4), none},
		"both halves":                    {at(9, demoting, 1, 4, 5, 6), majority},
		"one has left the joint state":   {and(at(9, west, 4), at(9, demoting, 5, 6)), majority},
		"but the others have more":       {and(at(9, west, 4), at(10, demoting, 5, 6)), none},
		"an outdated voter":              {and(at(5, east, 1), at(9, west, 2, 3)), none},
		"an outdated observer":           {and(at(9, east, 4), at(9, west, 2, 3)), none},
		"only an outgoing voter can win": {and(at(9, demoting, 1), at(8, demoting, 4, 5, 6)), majority},
		"a later term beats a longer log": {
			and(at(9, east, 1), []View{{Member: 2, Voters: west, Log: ident.Position{Term: 2, Index: 8}}}), none},
	} {
		got := Judge(c.views)
		if got != c.want || got.MayServe() != (c.want != none) {
			t.Errorf("%s: the verdict is %+v, not %+v", name, got, c.want)
		}
		for i := range c.views { // Q3
			if fewer := Judge(slices.Delete(slices.Clone(c.views), i, i+1)); fewer.MayServe() && !got.MayServe() {
				t.Errorf("%s: the answer %d takes the quorum away", name, i)
			}
		}
	}
}

func TestSpare(t *testing.T) {
	for _, c := range []struct {
		voters Voters
		up     []ident.MemberID
		want   int
	}{
		{Voters{}, ids(1), -1}, {east, ids(1, 2, 3), 1}, {east, ids(1, 4), -1}, {demoting, ids(4, 5, 6), -1},
		{demoting, ids(1, 2, 3, 4, 5, 6), 1}, {demoting, ids(1, 2, 3, 4, 5), 0},
	} {
		if got := c.voters.Spare(func(id ident.MemberID) bool { return slices.Contains(c.up, id) }); got != c.want {
			t.Errorf("with %v up, %+v can spare %d, not %d", c.up, c.voters, got, c.want)
		}
	}
}

// Q2.
func TestContact(t *testing.T) {
	const s = time.Second
	for _, c := range []struct {
		contact        Contact
		remaining, ago time.Duration
		outlives       bool
	}{
		{Contact{}, 0, time.Hour, false},
		{Contact{0, s}, 2 * s, 3 * s, false},
		{Contact{0, s}, 2 * s, 4 * s, true},
		{Contact{s, s}, s, 4 * s, false},
		{Contact{2 * s, s}, 0, time.Hour, false},
		{Contact{3 * s, s}, 0, time.Hour, false},
	} {
		if c.contact.Remaining() != c.remaining || c.contact.Outlives(c.ago) != c.outlives {
			t.Errorf("%+v counts for %v, and outlives %v: %v",
				c.contact, c.contact.Remaining(), c.ago, c.contact.Outlives(c.ago))
		}
	}
}
