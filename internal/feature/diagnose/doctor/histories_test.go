package doctor

import (
	"fmt"
	"strings"
	"testing"

	"holdfast/internal/lib/ident"
)

// withHistory gives all members a lineage, and directories of a founding that have met each other.
func (s sites) withHistory(founding ident.ID, recoveries ...uint64) sites {
	for _, r := range s.Members {
		h := ident.History{Incarnation: founding + ident.ID(r.Member.Id), Met: map[ident.ID]ident.ID{}}
		for _, other := range s.Members {
			h.Met[ident.ID(other.Member.Id)] = founding + ident.ID(other.Member.Id)
		}
		if recoveries != nil {
			h.Lineage = ident.Lineage{Recoveries: recoveries, Origins: []uint64{11, 12, 13, 14}}
		}
		r.Details.Recoveries, r.Details.History = uint32(len(recoveries)), HistoryMessage(h)
	}
	return s
}

// The verdict on two sides without contact follows ident.Relate, in either order of the endpoints.
func TestVerdictFollowsRelation(t *testing.T) {
	t.Parallel()
	mainSite := func() sites {
		s := newSites()
		s.lose(3)
		return s
	}
	at := func(i int, recoveries ...uint64) sites { return newSites().recoverAt(i).withHistory(10, recoveries...) }
	for name, x := range map[string]struct {
		one, other sites
		want       string
	}{
		"the old site":                {mainSite().withHistory(10), at(3, 7), "old-site-runs"},
		"a site that began anew":      {mainSite().withHistory(20), at(3, 7), "foreign-peer"},
		"a second recovery":           {at(1, 7), at(3, 7, 8), "old-site-runs"},
		"two recoveries":              {at(1, 6), at(3, 7), "two-recoveries"},
		"an independent, shorter one": {at(1, 6), at(3, 7, 8), "two-recoveries"},
	} {
		for _, f := range []*facts{factsOfSides(x.one, x.other), factsOfSides(x.other, x.one)} {
			if v := summarize(f).Verdict; v.Finding != x.want || !strings.Contains(v.Sentence, "m4") {
				t.Errorf("%s: want %s, got %+v", name, x.want, v)
			}
		}
	}
}

// Each side of a stale observer names both ways out.
func TestStaleObserver(t *testing.T) {
	t.Parallel()
	voters, observer := newSites().withHistory(20), newSites().withHistory(10)
	voters.Members = voters.Members[:3]
	voters.report(0, `holdfast_peer_foreign{To="http://m4.example:2380"} 1`)
	voters.report(1, `holdfast_peer_foreign{To="http://m4.example:2380"} 1`)
	voters.Members[1].Details = nil
	observer.Header.MemberId = 4
	observer.lose(0, 1, 2)
	observer.loseLeader(3)
	observer.report(3, `holdfast_peer_foreign{To="1"} 1`)
	for _, sides := range [][]sites{{voters}, {observer}, {voters, observer}} {
		v := summarize(factsOfSides(sides...)).Verdict
		steps := fmt.Sprint(v.Steps)
		if v.Finding != "foreign-peer" || !strings.Contains(steps, "give that side up") ||
			!strings.Contains(steps, `"holdfast recover"`) || !strings.Contains(steps, "m4") {
			t.Errorf("with %d sides: %+v", len(sides), v)
		}
	}
}
