package follow

import (
	"cmp"
	"context"
	"slices"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// After this cluster has taken over from the source, a fence (a CORRUPT alarm) makes the source refuse writes, until a
// failback ("follow return") moves the keys back. A fenced source still renews leases. A straggler (a client that was
// left there) thus believes that it holds its locks, and its lease must not end here. The leader also renews all leases
// at the source: one that runs out behind the fence would end as soon as a failback lowers the fence.
//
// To tell the two apart, the leader renews a lease only when it is about to run out, so that it hides no
// renewal of a client from source.WatchedLease.

const (
	leaseTick    = 250 * time.Millisecond
	leasePause   = 10 * time.Second        // the longest time between two looks at a lease, or at the list
	leaseClosely = 1250 * time.Millisecond // the source tells whole seconds, so an end is found by a look at each tick for this long
	leaseLeast   = 750 * time.Millisecond  // of its time that a lease keeps at the source

	// returnBegins is how long a failback may take from its first report until this cluster forgets the source.
	returnBegins = 30 * time.Second

	// longLease is the TTL above which only longLeasesATick leases are looked at in a tick, so that many long
	// leases do not delay a short one.
	longLease       = time.Minute
	longLeasesATick = 500
)

// sourceLease is what is known of a lease at the source.
type sourceLease struct {
	source.WatchedLease
	id       ident.LeaseID
	term     uint64    // of the source; 0 until the leader has renewed the lease
	earliest time.Time // before which it does not end
	checked  time.Time
}

// leaseSample is an answer of the source about a lease, made between asked and answered.
type leaseSample struct {
	asked, answered time.Time
	left, ttl       time.Duration // left is rounded down to seconds
	term            uint64
}

// renewAt returns when the leader has to renew the lease at the source.
func (l *sourceLease) renewAt() time.Time { return l.earliest.Add(-max(l.TTL/3, leaseLeast)) }

// due reports whether to look at the lease. endsHere is its end in this cluster, or the zero time.
func (l *sourceLease) due(now, endsHere time.Time) bool {
	closely := now.Add(leaseClosely)
	return now.Sub(l.checked) >= min(l.TTL/8, leasePause) || closely.After(l.renewAt()) || !endsHere.IsZero() && closely.After(endsHere)
}

// observe updates the bounds between which the lease ends at the source from an answer, whose clock may be off by slack.
// renewHere reports that a client may have renewed it there, because it ends later than was possible, so this cluster must renew
// it too. renewAtSource reports that it is about to run out there, or that its end is unknown.
func (l *sourceLease) observe(s leaseSample, slack time.Duration) (renewHere, renewAtSource bool) {
	l.TTL, l.checked = s.ttl, s.answered
	if s.left < 0 { // it has run out, and the source cannot renew it any more
		l.earliest = s.answered.Add(leasePause + max(l.TTL/3, leaseLeast))
		return false, false
	}
	if s.term != l.term || s.left > s.ttl { // an election has renewed it, or nothing is known: a client may have, too
		return true, true
	}
	if earliest := s.asked.Add(s.left); earliest.After(l.earliest) {
		l.earliest = earliest
	}
	return l.RenewedByOther(s.asked, s.answered, s.left, slack), s.answered.After(l.renewAt())
}

// recordRenewal records that the leader has renewed the lease between asked and answered.
func (l *sourceLease) recordRenewal(asked, answered time.Time, term uint64) {
	l.earliest, l.term = asked.Add(l.TTL), term
	l.RecordRenewal(answered)
}

// leaseRelay watches the leases of a fenced source.
type leaseRelay struct {
	*Follower
	leases map[ident.LeaseID]*sourceLease
	remote *source.Remote // for which listed and slack count
	listed time.Time
	slack  time.Duration
}

// relayLeases watches the leases of the source until ctx ends.
func (g *sourceGuard) relayLeases(ctx context.Context, now *machine.Following) {
	s := &leaseRelay{Follower: g.Follower, leases: map[ident.LeaseID]*sourceLease{}}
	for ; ctx.Err() == nil; throttle.Sleep(ctx, leaseTick) {
		if g.released.Load() { // renewals would keep the leases of another cluster from ever expiring
			s.leases, s.remote = nil, nil
			s.publish()
			continue
		}
		err := g.link.Call(ctx, now.Source, source.CallTimeout, s.tick)
		s.publish()
		if err != nil { // the members of the source are stopped sooner or later
			throttle.Sleep(ctx, leaseTick)
		}
	}
}

// tick checks the leases that are due, and renews in this cluster those that a client may have renewed at the source.
func (s *leaseRelay) tick(ctx context.Context, r *source.Remote) error {
	if r != s.remote || time.Since(s.listed) > leasePause {
		if err := s.list(ctx, r); err != nil {
			return err
		}
	}
	due := s.due()
	renew := make([]bool, len(due))
	err := source.ForEachConcurrently(ctx, len(due), func(ctx context.Context, i int) (err error) {
		renew[i], err = s.checkLease(ctx, r, due[i])
		return err
	})
	var ids []ident.LeaseID
	for i, l := range due {
		if _, exists := s.Node.Leases().Get(l.id); exists && renew[i] {
			ids = append(ids, l.id)
		}
	}
	if len(ids) > 0 {
		c := command.Command{Kind: command.KindLeaseRenew, AuthRevision: command.ByMember, Payload: command.AppendLeaseRenew(nil, &command.LeaseRenew{IDs: ids})}
		if _, err := s.Node.Propose(context.WithoutCancel(ctx), c); err != nil {
			s.Logger.Warn("could not renew leases that were renewed at the source; will retry", zap.Error(err))
			for _, id := range ids {
				s.leases[id].term = 0 // so the next check takes it for renewed again
			}
		}
	}
	return err
}

// list refreshes the set of the source's leases, keeping what is known of each, and sets how exact the member's answers about
// their remaining time are.
func (s *leaseRelay) list(ctx context.Context, r *source.Remote) error {
	ids, err := r.Leases(ctx)
	if err != nil {
		return err
	}
	leases := make(map[ident.LeaseID]*sourceLease, len(ids))
	for _, id := range ids {
		if leases[id] = s.leases[id]; leases[id] == nil {
			here, _ := s.Node.Leases().Get(id)
			leases[id] = &sourceLease{id: id, WatchedLease: source.WatchedLease{TTL: time.Duration(here.TTL) * time.Second}}
		}
	}
	// An etcd asks its leader for the time of a lease. Another member of Holdfast knows it up to an entry.
	s.slack = 150 * time.Millisecond
	if !r.Leads {
		if _, err := holdfastpb.NewFollowClient(r.Conn).State(ctx, &holdfastpb.FollowStateRequest{}); status.Code(err) != codes.Unimplemented {
			s.slack = 750 * time.Millisecond
		}
	}
	s.leases, s.remote, s.listed = leases, r, time.Now()
	return nil
}

// due returns the leases to look at now.
func (s *leaseRelay) due() (short []*sourceLease) {
	var long []*sourceLease
	now := time.Now()
	elapsed, _ := s.Node.ClusterTime()
	for id, l := range s.leases {
		var endsHere time.Time
		if here, exists := s.Node.Leases().Get(id); exists {
			endsHere = now.Add(time.Duration(here.Deadline - min(elapsed, here.Deadline)))
		}
		switch {
		case !l.due(now, endsHere):
		case l.TTL > longLease:
			long = append(long, l)
		default:
			short = append(short, l)
		}
	}
	slices.SortFunc(long, func(a, b *sourceLease) int { return a.checked.Compare(b.checked) })
	return append(short, long[:min(len(long), longLeasesATick)]...)
}

// checkLease asks the former source for the remaining time of a lease, and renews it there before it runs out. renewHere reports
// that a client may have renewed it there, so that it must be renewed in this cluster too.
func (s *leaseRelay) checkLease(ctx context.Context, r *source.Remote, l *sourceLease) (renewHere bool, _ error) {
	asked := time.Now()
	a, err := r.TimeToLive(ctx, l.id)
	if err != nil {
		return false, err
	}
	before := l.Noticed
	seconds := func(n int64) time.Duration { return time.Duration(min(n, command.MaxLeaseTTL)) * time.Second }
	renewHere, renewAtSource := l.observe(leaseSample{asked, time.Now(), seconds(a.TTL), seconds(a.GrantedTTL), a.Header.GetRaftTerm()}, s.slack)
	if k := s.failback.Load(); k != nil && k.Target == uint64(r.Cluster) && time.Since(k.at) < returnBegins {
		l.Noticed = before // a failback renews all leases, so no client is named
	}
	if before.IsZero() && !l.Noticed.IsZero() {
		s.Logger.Warn("a client renews its lease at the source, which accepts no writes: point the client at this cluster", zap.Stringer("lease", l.id))
	}
	if renewAtSource {
		// An etcd does not answer if the lease has just run out.
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		asked = time.Now()
		if _, err := r.KeepAlive(ctx, []ident.LeaseID{l.id}); err == nil {
			l.recordRenewal(asked, time.Now(), a.Header.GetRaftTerm())
		} else {
			l.RecordRenewal(time.Now()) // it may have been renewed nevertheless
		}
	}
	return renewHere, nil
}

// maxStragglers is how many leases the status names.
const maxStragglers = 100

// publish puts into the status the leases that a client has renewed at the source within their TTL.
func (s *leaseRelay) publish() {
	var found []*holdfastpb.FollowStraggler
	for _, l := range s.leases {
		if !l.Noticed.IsZero() && time.Since(l.Noticed) < l.TTL {
			_, exists := s.Node.Leases().Get(l.id)
			found = append(found, &holdfastpb.FollowStraggler{Lease: int64(l.id), Ttl: int64(l.TTL / time.Second), Ended: !exists})
		}
	}
	slices.SortFunc(found, func(a, b *holdfastpb.FollowStraggler) int { return cmp.Compare(a.Lease, b.Lease) })
	s.mu.Lock()
	defer s.mu.Unlock()
	s.status.Stragglers, s.status.StragglerCount = found[:min(len(found), maxStragglers)], len(found)
}
