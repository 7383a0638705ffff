package node

import (
	"testing"

	"holdfast/internal/cluster/replica"
	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// A new member that has applied nothing does not ask for a read index: raft would drop the answer of a leader
// that the member does not know yet, and half a second would pass before it asks again.
func TestNewMemberAsksForNoIndex(t *testing.T) {
	n := new(published)
	l := &loopState{env: &env{self: 1}, shared: n, state: replica.State{Leader: 2}}
	for index, want := range []bool{false, true} {
		n.applied.Store(&store.Applied{Position: ident.Position{Index: ident.Index(index)}})
		if l.canReadIndex() != want {
			t.Errorf("with %d entries applied, it asks: %v", index, !want)
		}
	}
}
