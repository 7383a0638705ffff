package record

import (
	"cmp"
	"slices"

	"holdfast/internal/holdfastpb"
)

// useCurrentNames gives each member one name in the fields Member and Peer of all events: its latest. A member's name
// can change with its address, and may then pass to another member. Its id stays, and each part is the record of one
// id. The texts keep the names of their time.
func useCurrentNames(parts []*holdfastpb.EventsResponse) {
	// A naming says that the member with the name current has had another name, or the same, since a time.
	type naming struct {
		since   int64
		current string
	}
	namings := map[string][]naming{}
	for _, part := range parts {
		events := slices.Clone(part.Events)
		slices.SortStableFunc(events, func(a, b *recorded) int { return cmp.Compare(a.Time, b.Time) })
		previous := ""
		for _, e := range events {
			current := events[len(events)-1].Member
			if e.Member != previous {
				namings[e.Member] = append(namings[e.Member], naming{e.Time, current})
			}
			previous, e.Member = e.Member, current
		}
	}
	for _, list := range namings {
		slices.SortStableFunc(list, func(a, b naming) int { return cmp.Compare(a.since, b.since) })
	}
	for _, part := range parts {
		for _, e := range part.Events {
			// The peer is the member that had taken the name last, or else the first one that is known to have had it.
			for i, n := range namings[e.Peer] {
				if i == 0 || n.since <= e.Time {
					e.Peer = n.current
				}
			}
		}
	}
}
