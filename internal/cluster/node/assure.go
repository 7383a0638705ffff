package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/cluster/replica"
	"holdfast/internal/lib/ident"
)

// AssuredTTLs returns for each lease how long after the start of the call it cannot expire, whichever uncommitted
// entries survive. Any later leader begins after that start, and continues the cluster time from a part of this
// leader's log, or from a settled time. That is no later than the first lost entry, and has run no faster than this
// leader's clock since the call. AssuredTTLs waits for a majority, but for no sync and not for the applier.
func (n *Node) AssuredTTLs(ctx context.Context, ids []ident.LeaseID) ([]time.Duration, error) {
	lead := n.leading.Load()
	if lead == nil || !lead.ready {
		return nil, ErrNotLeader
	}
	committed, err := n.confirmLeader(ctx)
	if err != nil {
		return nil, err
	}
	a := &n.lookahead
	a.mu.Lock()
	defer a.mu.Unlock()
	if m := n.Replica.Machine(); !a.mu.tail.BelongsTo(m) || a.mu.term != lead.term {
		a.mu.tail, a.mu.term = m.UncommittedLookahead(), lead.term
	}
	tail := a.mu.tail
	unwritten := a.unwritten.all() // first, because entries move from there to the log
	for last, more := n.Replica.Log().LastIndex(), true; more; {
		_, more = n.Replica.LookAhead(tail, last)
	}
	for i, e := range unwritten {
		if ident.Index(e.GetIndex()) == tail.Next() && ident.Term(e.GetTerm()) == lead.term {
			replica.LookAt(tail, unwritten[i:i+1])
		}
	}
	if tail.Next() <= committed { // an entry that was not read may have revoked a lease
		return nil, ErrTimeoutAppliedIndex
	}
	// The time is read after the entries, so none of them is later.
	now, leading := n.ClusterTime()
	assured := make([]time.Duration, len(ids))
	for i, id := range ids {
		assured[i] = tail.Assured(id, now)
	}
	// A later term may have replaced the entries that were read.
	if !leading || n.Replica.Log().Last().Term != lead.term {
		return nil, ErrNotLeader
	}
	return assured, nil
}

// unwrittenEntries has the entries of the appends that the writer has not finished. While the leader's own disk stalls,
// its followers can commit entries that are nowhere else on the leader.
type unwrittenEntries struct {
	mu      sync.Mutex
	appends [][]*raftpb.Entry // oldest first
}

func (u *unwrittenEntries) push(entries []*raftpb.Entry) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.appends = append(u.appends, entries)
}

// pop removes the oldest append. The writer finishes them in order.
func (u *unwrittenEntries) pop() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.appends[0] = nil
	if len(u.appends) == 1 {
		u.appends = u.appends[:0] // keeps the memory for the next push
	} else {
		u.appends = u.appends[1:]
	}
}

func (u *unwrittenEntries) all() []*raftpb.Entry {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Concat(u.appends...)
}
