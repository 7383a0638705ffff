package replica

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// A leader has every entry that was committed in its term or before (Leader Completeness, Raft thesis, section 3.6).
// raft relies on that, and never compares a leader's entries with those that a follower has committed. The property
// fails if a majority loses synced writes, as when machines return from disk copies of different ages. A follower that
// is ahead would then acknowledge entries that it does not have, and answer reads from another history.

// Divergence is the proof that a leader lacks an entry that this member has committed. No log can have both entries.
type Divergence struct {
	Leader    ident.MemberID
	OfLeader  ident.Position // an entry of the leader's log
	Committed ident.Position // an entry that this member has committed
}

func (d *Divergence) Error() string {
	return fmt.Sprintf("this member has committed entry %d of term %d, but the leader %v has entry %d of term %d",
		d.Committed.Index, d.Committed.Term, d.Leader, d.OfLeader.Index, d.OfLeader.Term)
}

// ContradictedBy reports whether Receive would return a *Divergence for m. It changes nothing.
func (r *Replica) ContradictedBy(m *raftpb.Message) bool { return r.findDivergence(m) != nil }

// findDivergence returns the proof that m contradicts what this member has committed, or nil.
func (r *Replica) findDivergence(m *raftpb.Message) *Divergence {
	var theirs ident.Position
	var earlier store.TermBounds
	var following []*raftpb.Entry
	switch m.GetType() {
	case raftpb.MsgApp:
		theirs = ident.Position{Index: ident.Index(m.GetIndex()), Term: ident.Term(m.GetLogTerm())}
		following = m.GetEntries()
	case raftpb.MsgSnap:
		at := m.GetSnapshot().GetMetadata()
		theirs = ident.Position{Index: ident.Index(at.GetIndex()), Term: ident.Term(at.GetTerm())}
		earlier = store.DecodeTermBounds(m.GetContext())
	case raftpb.MsgReadIndexResp:
		// A leader gives a read index only after a commit in its own term, so that entry has the message's term. The
		// answer can overtake the leader's first append, and must not release a read meanwhile.
		theirs = ident.Position{Index: ident.Index(m.GetIndex()), Term: ident.Term(m.GetTerm())}
	default:
		return nil
	}
	if m.GetTerm() < r.raw.BasicStatus().GetTerm() {
		return nil // a deposed leader may well have entries that its successor has replaced
	}
	for _, bound := range earlier {
		if ours, contradicted := r.contradictedBy(bound); contradicted {
			return &Divergence{Leader: ident.MemberID(m.GetFrom()), OfLeader: bound, Committed: ours}
		}
	}
	for {
		if ours, contradicted := r.contradictedBy(theirs); contradicted {
			return &Divergence{Leader: ident.MemberID(m.GetFrom()), OfLeader: theirs, Committed: ours}
		}
		// Entries after the commit index have at least the term of this one, so they can prove nothing more.
		if len(following) == 0 || theirs.Index >= r.loggedCommit {
			return nil
		}
		theirs, following = position(following[0]), following[1:]
	}
}

// contradictedBy compares an entry of another log with the nearest committed entry whose term this log still knows. It
// returns that entry, and whether no log can have both. A lower or higher index alone is no contradiction.
func (r *Replica) contradictedBy(theirs ident.Position) (ours ident.Position, contradicted bool) {
	ours.Index = min(max(theirs.Index, r.log.FirstIndex()-1), r.loggedCommit)
	var err error
	if ours.Term, err = r.log.Term(ours.Index); err != nil {
		return ours, false // the log was truncated just now, and without the term there is no proof
	}
	// Terms never fall within a log.
	switch {
	case theirs.Index < ours.Index:
		return ours, theirs.Term > ours.Term
	case theirs.Index > ours.Index:
		return ours, theirs.Term < ours.Term
	}
	return ours, theirs.Term != ours.Term
}

// TermBounds returns the entries on both sides of each change of the term in work for the applier. last is the position
// of the store before that work. A leader sends them with a snapshot, in place of the entries that it has truncated.
func TermBounds(last ident.Position, work []Work) (bounds store.TermBounds) {
	for _, w := range work {
		var entries []*raftpb.Entry
		switch w := w.(type) {
		case *Apply:
			entries = w.Entries
		case *Configure:
			entries = []*raftpb.Entry{w.Entry}
		}
		for _, e := range entries {
			next := position(e)
			if next.Index <= last.Index {
				continue // the store came from a snapshot that has this entry
			}
			if next.Term != last.Term {
				bounds = append(bounds, last, next)
			}
			last = next
		}
	}
	return bounds
}

// leave ends this member's part in raft, after m has proved a divergence. That is safe for the others, to whom it looks
// like a crash. The member becomes a follower without a leader, and stays one, because it gets no ticks or messages.
func (r *Replica) leave(m *raftpb.Message) error {
	r.diverged, r.failover = true, nil
	// A heartbeat without a commit index makes a leader or a candidate step down, and leaves the entries alone.
	heartbeat := &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: m.From, To: m.To, Term: m.Term}
	if err := r.raw.Step(heartbeat); err != nil {
		return fmt.Errorf("step down: %w", err)
	}
	return r.raw.ForgetLeader()
}
