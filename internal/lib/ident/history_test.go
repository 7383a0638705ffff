package ident

import "testing"

// Each row is checked in both directions.
func TestRelate(t *testing.T) {
	// directory returns member 1, 2 or 3 of a founding. It has met the given members.
	directory := func(founding, member ID, met ...ID) History {
		h := History{Cluster: 7, Member: member, Incarnation: founding + member, Met: map[ID]ID{}}
		for _, id := range met {
			h.Met[id] = founding + id
		}
		return h
	}
	recovered := func(h History, recovery uint64) History {
		h.Lineage = h.Then(recovery, h.Known())
		return h
	}
	with := func(h History, change func(*History)) History {
		change(&h)
		return h
	}
	starting := func(h History) History { return History{Cluster: h.Cluster, Lineage: h.Lineage} }
	noData := func(h History) History { return with(h, func(h *History) { h.NoData = true }) }
	partial := func(h History) History { return with(h, func(h *History) { h.Partial = true }) }
	began := func(h History, s FirstState) History { return with(h, func(h *History) { h.Began = s }) }
	a, b := directory(10, 1, 2), directory(10, 2, 1)
	first := recovered(a, 100)
	second := recovered(first, 200)
	joined := with(directory(30, 3), func(h *History) { h.Lineage = first.Lineage })
	restored := began(directory(10, 1), BeganRestored)

	for name, c := range map[string]struct {
		own, peer History
		want      Relation
	}{
		"two members":                     {a, b, Same},
		"a first contact":                 {a, directory(10, 3), Same},
		"a copy of the directory":         {a, a, Same},
		"a release without incarnations":  {a, History{Cluster: 7, Member: 2}, Same},
		"a starting member":               {a, starting(b), Same},
		"an empty directory":              {a, History{}, Unknown},
		"two empty directories":           {History{}, History{}, Unknown},
		"another cluster id":              {first, with(b, func(h *History) { h.Cluster = 8 }), Foreign},
		"an emptied member":               {a, directory(20, 2), Foreign},
		"another founding":                {a, directory(20, 2, 1), Foreign},
		"the same id, another directory":  {a, directory(20, 1), Foreign},
		"restored and empty":              {restored, began(directory(20, 2), BeganEmpty), Foreign},
		"restored and empty, but met":     {restored, began(b, BeganEmpty), Same},
		"both restored":                   {restored, began(directory(20, 2), BeganRestored), Same},
		"restored and a newcomer":         {restored, directory(20, 2), Same},
		"an origin":                       {first, directory(10, 2), Replaces},
		"one that has met an origin":      {first, directory(10, 3, 2), Replaces},
		"a member of the recovery":        {first, joined, Same},
		"bootstrapped again":              {first, directory(20, 2, 1), Foreign},
		"data, but it has met nobody":     {first, directory(20, 2), Foreign},
		"admitted just before the loss":   {first, noData(directory(10, 3)), Replaces},
		"admitted by another founding":    {first, noData(directory(20, 3, 1)), Foreign},
		"admitted by another recovery":    {recovered(b, 300), noData(joined), Foreign},
		"the second recovery":             {second, joined, Replaces},
		"the second recovery and the old": {second, b, Replaces},
		"two recoveries":                  {first, recovered(b, 300), Foreign},
		"a longer, independent lineage":   {second, recovered(b, 300), Foreign},
		"a hello of the recovery":         {partial(first), b, Unknown},
		"a hello of the same history":     {partial(first), joined, Same},
		"a member that waits to rejoin":   {starting(first), b, Unknown},
		"a starting member, not replaced": {first, starting(b), Unknown},
		"a starting member, replaced":     {second, starting(first), Replaces},
	} {
		reverse := map[Relation]Relation{Replaces: Replaced, Same: Same, Foreign: Foreign, Unknown: Unknown}[c.want]
		if got, back := Relate(c.own, c.peer), Relate(c.peer, c.own); got != c.want || back != reverse {
			t.Errorf("%s: %v and in reverse %v, want %v", name, got, back, c.want)
		}
	}
}
