package node

import (
	"sort"
	"time"

	"go.etcd.io/raft/v3"

	"holdfast/internal/cluster/health"
	"holdfast/internal/cluster/replica"
	"holdfast/internal/cluster/space"
	"holdfast/internal/lib/ident"
)

// Follower is the state of another member as the leader sees it.
type Follower = replica.Follower

// Followers lists the other members as this leader sees them, ordered by id and at most one tick
// old. It returns nil on a member that does not lead. The caller must not change the result.
func (p *published) Followers() []Follower {
	if list := p.followers.Load(); list != nil {
		return *list
	}
	return nil
}

// publishFollowers updates the result of Followers. It is called once per tick.
func (l *loopState) publishFollowers() {
	if l.state.Role != raft.StateLeader {
		if l.shared.followers.Load() != nil {
			l.shared.followers.Store(nil)
			clear(l.lastActive)
		}
		return
	}
	list := l.replica.Followers(nil)
	if l.lastActive == nil {
		l.lastActive = make(map[ident.MemberID]time.Duration)
	}
	for i := range list {
		f := &list[i]
		if f.Active {
			l.lastActive[f.ID] = l.now()
		}
		// Once per election timeout, raft forgets which followers have responded, and learns it again with
		// the next heartbeat. Bridge that gap.
		at, seen := l.lastActive[f.ID]
		f.Active = seen && l.now()-at <= l.settings.ElectionTimeout
	}
	l.shared.followers.Store(&list)
}

// followerProgress is the flusher's record of the followers for which it keeps the log.
type followerProgress map[ident.MemberID]progress

// progress is how far a follower has come.
type progress struct {
	match      ident.Index
	since      time.Duration // when the follower last made progress or was receiving a snapshot
	catchingUp bool          // it is receiving a snapshot, or has not caught up since
}

// update records when a follower last made progress, and whether it is still
// catching up after a snapshot. That ends with near, which means that it lacks
// only few entries.
func (k followerProgress) update(f Follower, near bool, now time.Duration) progress {
	p, known := k[f.ID]
	sent := f.State == replica.Snapshotting
	if !known || f.Match != p.match || sent && f.Active {
		p.match, p.since = f.Match, now
	}
	p.catchingUp = sent || p.catchingUp && !near
	k[f.ID] = p
	return p
}

// truncateIndex returns the index up to which the log may be truncated. It is at most durable, which the
// store has flushed. Below that it keeps CatchUpEntries and what followers that make progress still need,
// within a limit in bytes.
func (k *flusher) truncateIndex(seen followerProgress, durable ident.Index) ident.Index {
	log := k.replica.Log()
	if k.shared.status.Load().SoleVoter {
		return durable
	}
	through, last, most := durable, log.LastIndex(), k.keepLogBytes
	if uint64(last) < k.settings.CatchUpEntries {
		through = 0
	} else {
		through = min(through, last-ident.Index(k.settings.CatchUpEntries))
	}
	// A member with a full disk has little room to catch up. It must get a snapshot if that is smaller than the log.
	for _, m := range k.replica.Machine().Members() {
		if k.faultOf(m.ID) == health.DiskFull {
			most = min(most, k.space.storeBytes.Load()+2*packBytes)
		}
	}
	for _, f := range k.shared.Followers() {
		p := seen.update(f, uint64(f.Match)+k.settings.CatchUpEntries >= uint64(last), k.now())
		if k.now()-p.since > k.keepLogTime {
			continue
		}
		if p.catchingUp {
			// Sending the log costs less than another snapshot, after which the follower would lag
			// as far again. But the kept log must not take the space that writes need.
			most = max(most, min(int64(k.store.DB.Usage()), k.space.Verdict().Spare))
		}
		switch {
		case f.State == replica.Snapshotting:
			through = min(through, f.Snapshot)
		case f.Active:
			through = min(through, f.Match)
		}
	}
	if k.space.Verdict().DiskFull || k.space.snapshots.Shortage() != nil {
		// The other disks are usually full too, so a member that has missed a few entries has no room for a snapshot.
		// With the default sizes this keeps one segment for it.
		most = min(most, space.KeptLog.Of(k.keepLogBytes))
	}
	// Limit the kept log: find the lowest index from which on it fits into the bound.
	through = min(through, durable)
	return through + ident.Index(sort.Search(int(durable-through), func(i int) bool {
		return log.SizeSince(through+ident.Index(i)) <= most
	}))
}
