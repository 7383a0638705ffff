package replica

import (
	"errors"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// R6: only a message that contradicts a committed entry takes a member out of raft.
func TestDivergence(t *testing.T) {
	message := func(kind raftpb.MessageType, term, index, logTerm uint64, terms ...uint64) *raftpb.Message {
		m := &raftpb.Message{Type: kind.Enum(), Term: &term, Index: &index, LogTerm: &logTerm}
		for i, term := range terms {
			m.Entries = append(m.Entries, &raftpb.Entry{Index: new(index + 1 + uint64(i)), Term: &term})
		}
		if kind == raftpb.MsgSnap {
			m.Snapshot = &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: &index, Term: &logTerm}}
		}
		return m
	}
	// snapshot returns one that is far ahead. Term 6 began after the given entry.
	snapshot := func(index ident.Index, term ident.Term) *raftpb.Message {
		m := message(raftpb.MsgSnap, 6, 100, 6)
		m.Context = store.TermBounds{{Index: index, Term: term}, {Index: index + 1, Term: 6}}.Encode()
		return m
	}
	// The member is in term 5. Its entries 1 to 6 have the terms 1 2 2 4 4 4, and entry 5 is committed.
	for name, c := range map[string]struct {
		m     *raftpb.Message
		proof bool
	}{
		"a late append":                     {message(raftpb.MsgApp, 5, 2, 2, 2, 4), false},
		"a deposed leader":                  {message(raftpb.MsgApp, 3, 3, 2, 3), false},
		"an uncommitted entry is replaced":  {message(raftpb.MsgApp, 6, 4, 4, 4, 6), false},
		"a leader that is far ahead":        {message(raftpb.MsgApp, 6, 100, 6), false},
		"a late snapshot":                   {message(raftpb.MsgSnap, 5, 3, 2), false},
		"a snapshot without entry 6":        {snapshot(5, 4), false},
		"a snapshot without entry 5":        {snapshot(4, 4), true},
		"a snapshot without term 4":         {snapshot(50, 3), true},
		"a read index":                      {message(raftpb.MsgReadIndexResp, 6, 6, 0, 0), false},
		"a committed entry is replaced":     {message(raftpb.MsgApp, 6, 3, 2, 4, 6), true},
		"the same in the member's term":     {message(raftpb.MsgApp, 5, 3, 2, 5), true},
		"another previous entry":            {message(raftpb.MsgApp, 6, 5, 6), true},
		"a later entry of an earlier term":  {message(raftpb.MsgApp, 6, 100, 3), true},
		"a truncated entry of a later term": {message(raftpb.MsgApp, 6, 0, 6), true},
		"a snapshot of another history":     {message(raftpb.MsgSnap, 6, 4, 6), true},
		"a read index of another history":   {message(raftpb.MsgReadIndexResp, 6, 4, 0, 0), true},
	} {
		t.Run(name, func(t *testing.T) {
			peers := cluster(t, 3)
			p := peers[0]
			receive := func(m *raftpb.Message) error {
				m.From, m.To = new(uint64(peers[1].id.Member)), new(uint64(p.id.Member))
				defer p.settle()
				return p.Receive(m)
			}
			history := message(raftpb.MsgApp, 5, 1, 1, 2, 2, 4, 4, 4)
			history.Commit = new(uint64(5))
			must(t, receive(history))

			err := receive(c.m)
			if !c.proof {
				must(t, err)
				return
			}
			if _, found := errors.AsType[*Divergence](err); !found {
				t.Fatalf("the error is %v", err)
			}
			p.sent = nil
			must(t, receive(message(raftpb.MsgApp, 7, 6, 4, 7)))
			must(t, receive(message(raftpb.MsgVote, 8, 100, 7)))
			for range 500 {
				p.Tick()
				p.settle()
			}
			if s := p.State(); len(p.sent) > 0 || s.Leader != 0 || s.Last != 6 {
				t.Errorf("afterwards it sends %v, and has the state %+v", p.sent, s)
			}
		})
	}
}
