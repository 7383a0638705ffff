package node

import (
	"testing"

	"go.etcd.io/raft/v3"

	"holdfast/internal/cluster/replica"
	"holdfast/internal/lib/ident"
)

// The log is kept as far as raft may still read it, even if the store has flushed more.
func TestCuttable(t *testing.T) {
	n := new(published)
	n.raftApplied.Store(5)
	for durable, want := range map[ident.Index]ident.Index{3: 3, 5: 5, 9: 5} {
		if got := n.truncatable(durable); got != want {
			t.Errorf("flushed up to %d: cut through %d, want %d", durable, got, want)
		}
	}
}

// A proposal that raft has dropped is proposed again only if another member is to lead. A leader
// that stays would drop it again and again.
func TestWhyDropped(t *testing.T) {
	for _, c := range []struct {
		state replica.State
		want  rejectReason
	}{
		{replica.State{Role: raft.StateLeader}, rejectBusy},
		{replica.State{Role: raft.StateLeader, Transferee: 2}, rejectRetry},
		{replica.State{Role: raft.StateFollower}, rejectRetry},
	} {
		l := loopState{state: c.state}
		if got := l.dropReason(); got != c.want {
			t.Errorf("%+v: %v, want %v", c.state, got, c.want)
		}
	}
}
