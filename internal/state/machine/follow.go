package machine

import (
	"slices"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
)

// This file has the rules of a migration. A follower copies every revision of another store, its source, until it takes
// over the writes in a cut-over. A fence makes a store refuse writes. An attempt is one numbered try at a cut-over, and
// an epoch identifies one migration. To fail back is to follow the former source again. The rules keep two clusters
// from accepting writes at the same time, even if messages are lost, late or repeated:
//
//   - The follower's log alone decides about a cut-over.
//   - Each attempt raises a fence of its own at the source, and only while it is open.
//   - That fence is lowered only when the log shows that the attempt was aborted.
//   - A cut-over counts only if its attempt is open.

// Following returns the migration state. Any goroutine may call it. The caller must not change the result.
func (m *Machine) Following() *Following { return m.following.Load() }

// setFollowing stores the migration state, which applies from the next command on, and adds it to the running digest. A
// cluster that takes part in no migration has no record.
func (p *Pending) setFollowing(to Following) {
	p.following = &to
	if to.State == Alone && len(to.Fences) == 0 {
		p.machine.batch.Delete(followingKey)
		p.digest.records('F', nil)
		return
	}
	record := to.encode()
	p.machine.batch.Set(followingKey, record)
	p.digest.records('F', record)
}

// follow executes a step of a migration, in which this cluster copies another store (the source) and then takes over
// its writes. At that cut-over every lease gets its whole TTL, because its renewals went to the source. If the source
// is lost, the revision also jumps by c.Raise, beyond those that clients saw there.
func (p *Pending) follow(c command.Follow) error {
	now := p.following
	next, err := now.apply(&c, followContext{p.current.entry.Index, p.writer.Revision(), p.elapsed})
	if err != nil || next == nil {
		return err
	}
	if now.State != TookOver && next.State == TookOver {
		if c.Raise > 0 {
			p.writer.BumpRevision(c.Raise)
			p.raised = c.Raise
			p.digest.compacted(p.writer.Compacted())
		}
		for _, l := range p.leases.Renew(p.leases.IDs(), p.elapsed) {
			p.digest.renewed(l)
		}
	}
	if c.Op == command.FollowBegin && len(c.Reason) > 0 { // in this command, Reason carries the source's endpoints
		next.Endpoints = string(c.Reason)
		p.machine.batch.Set(endpointsKey, next.endpointsRecord(next.Endpoints))
	}
	p.setFollowing(*next)
	return nil
}

// followContext is the state of the store that Following.apply needs.
type followContext struct {
	index    ident.Index    // of the entry with the command
	revision ident.Revision // before the command
	elapsed  uint64         // the cluster time
}

// apply returns the migration state after command c, or nil if c came twice and changes nothing. The cluster copies a
// source store until a cut-over, which is tried in numbered attempts; f.Open is the running one. c.Epoch must name the
// current migration. A fence makes this store refuse writes.
func (f *Following) apply(c *command.Follow, at followContext) (next *Following, refused error) {
	if err := c.Check(); err != nil {
		return nil, err
	}
	to := *f
	follows := f.State == Follows || f.State == Broken
	switch c.Op {
	case command.FollowBegin:
		return f.applyBegin(c, at)
	case command.RaiseFence, command.LowerFence:
		return f.applyFence(c)
	}
	if f.State == Alone || f.Epoch != c.Epoch {
		return nil, ErrEpoch
	}
	switch c.Op {
	case command.FollowProved: // a comparison found both stores equal at c.Revision
		if c.Revision < f.Proof.Revision || c.Revision > at.revision {
			return nil, ErrNotFinal
		}
		to.Proof = Proof{c.Revision, c.Hash, c.Time}
	case command.FollowBroken: // this store can no longer become equal to the source
		switch f.State {
		case Broken:
			return nil, nil
		case TookOver:
			return nil, ErrEpoch
		}
		to = f.withBroken(string(c.Reason), nil)
	case command.OpenAttempt: // attempts open one at a time, in order
		switch {
		case !follows:
			return nil, ErrEpoch
		case c.Attempt == f.Open:
			return nil, nil
		case f.Open != 0 || c.Attempt != f.Last+1:
			return nil, ErrAttempt
		}
		to.Open, to.Last, to.Opened = c.Attempt, c.Attempt, at.elapsed
	case command.AbortAttempt: // also for the next attempt, so that a late OpenAttempt is refused
		switch {
		case !follows:
			return nil, ErrEpoch
		case c.Attempt > f.Last+1:
			return nil, ErrAttempt
		case f.Aborted(c.Attempt):
			return nil, nil
		}
		if c.Attempt == f.Open {
			to.Open, to.Opened = 0, 0
		}
		to.Last = max(f.Last, c.Attempt)
	case command.CutOver: // a broken follower may take over only with a jump of the revision
		switch {
		case f.State == TookOver && c.Attempt == f.Last && c.Revision == f.Final && c.Raise == f.Raised:
			return nil, nil
		case !follows || f.State == Broken && c.Raise == 0:
			return nil, ErrEpoch
		case c.Attempt != f.Open:
			return nil, ErrAttempt
		case c.Revision != at.revision:
			return nil, ErrNotFinal
		}
		to.State, to.Open, to.Opened, to.Final, to.Raised = TookOver, 0, 0, c.Revision, c.Raise
	case command.FollowEnd: // forget the source
		if f.State != TookOver {
			return nil, ErrFollowing
		}
		to = Following{Fences: f.Fences}
	}
	return &to, nil
}

// applyBegin returns the state in which this cluster starts to copy c.Source, or nil if the command came twice. A fence
// makes a store refuse writes. The one with the id c.Fence is lowered: this cluster raised it to fix its last revision.
// Any other means that a third cluster is about to take over.
func (f *Following) applyBegin(c *command.Follow, at followContext) (next *Following, refused error) {
	others := slices.DeleteFunc(slices.Clone(f.Fences), func(fence uint64) bool { return fence == c.Fence })
	switch {
	case f.State == Follows && f.Source == c.Source && f.Random == c.Fence:
		return nil, nil
	case f.State == Follows || f.State == Broken:
		return nil, ErrFollowing
	case len(others) > 0:
		return nil, ErrFenced
	case c.Revision != at.revision:
		return nil, ErrNotFinal
	}
	return &Following{State: Follows, Epoch: uint64(at.index), Source: c.Source, Random: c.Fence}, nil
}

// applyFence returns the state after a fence is raised or lowered, or nil if it is so already. While any fence is
// raised, this cluster refuses writes, so that another one can take over from it.
func (f *Following) applyFence(c *command.Follow) (next *Following, refused error) {
	to := *f
	i, raised := slices.BinarySearch(f.Fences, c.Fence)
	switch {
	case c.Op == command.LowerFence && !raised, c.Op == command.RaiseFence && raised:
		return nil, nil
	case c.Op == command.LowerFence:
		to.Fences = slices.Delete(slices.Clone(f.Fences), i, i+1)
	case f.Refuses() == ErrFollowing: // it would not stop the writes, which are made at the source
		return nil, ErrFollowing
	case len(f.Fences) >= maxFences:
		return nil, ErrTooManyFences
	default:
		to.Fences = slices.Insert(slices.Clone(f.Fences), i, c.Fence)
	}
	return &to, nil
}

// withBroken returns f in the state Broken. An open attempt stays open, because its fence may be raised.
func (f *Following) withBroken(reason string, key []byte) Following {
	to := *f
	to.State, to.Reason, to.Key = Broken, reason, string(key)
	return to
}

// applySourceMetadata copies from the source of a migration what its watch events do not carry: users, leases and the
// compacted revision. An ended lease stays while it has keys, because the revision that deletes them is still to come.
// ErrEpoch refuses a command that is not of the running migration.
func (p *Pending) applySourceMetadata(b command.SourceMetadata) error {
	if f := p.following; f.State != Follows || f.Epoch != b.Epoch {
		return ErrEpoch
	}
	for _, l := range b.Leases {
		switch {
		case l.ID == 0:
			return ErrLeaseNotFound
		case l.TTL > command.MaxLeaseTTL:
			return ErrLeaseTTLTooLarge
		}
	}
	if b.Compacted > p.writer.Revision() {
		return mvcc.ErrFutureRevision
	}
	if len(b.Users) > 0 {
		if err := p.machine.auth.Replace(b.Users); err != nil {
			return err
		}
	}
	for _, l := range b.Leases {
		p.applySourceLease(l.ID, max(l.TTL, 1))
	}
	for _, id := range b.Ended {
		if _, exists := p.leases.Get(id); exists && len(p.leases.Keys(id, nil, 1)) == 0 {
			p.endLease(id, false)
		}
	}
	if b.Compacted > max(p.writer.Compacted(), 0) {
		return p.compact(command.Compaction{Revision: b.Compacted})
	}
	return nil
}

// applySourceLease mirrors a lease of the store that is being migrated: it grants it, or gives it the TTL that it has
// there.
func (p *Pending) applySourceLease(id ident.LeaseID, ttl int64) {
	l, exists := p.leases.Get(id)
	switch {
	case !exists:
		l = p.leases.Grant(id, ttl, p.elapsed)
	case l.TTL != ttl:
		l = p.leases.SetTTL(id, ttl, p.elapsed)
	default:
		return
	}
	p.digest.granted(l)
	p.logLease(id, ttl)
}
