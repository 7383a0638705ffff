package transport

import (
	"errors"
	"strings"
	"testing"

	"holdfast/internal/lib/ident"
)

// P11: a release before 0.8.0 is refused in both directions, and the error names both ways out.
func TestOldReleaseIsRefused(t *testing.T) {
	own := Party{Identity: ident.Identity{Cluster: 7, Member: 1, Incarnation: 10}, Hello: Hello{Version: "0.8.1-dev"}}
	for version, refused := range map[string]bool{
		"0.1.0": true, "v0.3.0": true, "0.7.0": true, "0.7.1-dev.20261228150738+5eba04dd": true,
		"0.8.0": false, "0.8.1-dev": false, "0.10.0": false, "1.0.0": false, "10.2.0": false, "our build": false,
	} {
		peer := Party{Identity: ident.Identity{Cluster: 7, Member: 2, Incarnation: 20}, Hello: Hello{Version: version}}
		reply, calledBy := own.answer(peer.hello(1, ClassUrgent))
		h := own.hello(2, ClassUrgent)
		welcome, _ := peer.answer(h)
		for _, err := range []error{calledBy, own.conclude(h, welcome, "its URL")} {
			if (err != nil) != refused || (reply.status != statusAccepted) != refused {
				t.Errorf("%s: the status is %q, and the error %v", version, reply.status, err)
			}
			for _, part := range []string{version, "to 0.8.0 first", "stop all members"} {
				if refused && (!errors.Is(err, ErrVersion) || !strings.Contains(err.Error(), part)) {
					t.Errorf("%s: the error lacks %q: %v", version, part, err)
				}
			}
		}

		peer.Met = map[ident.MemberID]uint64{1: 11} // it knows this member by another data directory
		_, claim := own.answer(peer.hello(1, ClassUrgent))
		if stops := outcomeOf(claim).Stop != nil; stops == refused {
			t.Errorf("%s: its claim of lost data gives %v", version, claim)
		}
	}
}
