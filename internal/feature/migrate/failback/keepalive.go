package failback

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/throttle"
)

// This process renews all leases of the target, the etcd that the cluster's keys move back to. It would otherwise make
// revisions by itself. Until then it is closed to all users but root. To relay a lease is to renew it in the cluster
// too.
//
// A closed etcd may still renew leases for a client that was left there at the cut-over. That client believes
// that it holds its locks, so its lease must not end in the cluster. To notice it, this process asks for the
// remaining time of a lease just before it renews it. An etcd rounds that down to seconds, so the question comes
// just after a whole number of seconds. Then the answer shows nearly every renewal since the last own one
// (see source.WatchedLease). Unlike a cluster that watches a fenced source, this process cannot wait until a lease is
// about to run out: a process that takes over from it needs the rest of the TTL.

const (
	maxRenewInterval = 20 * time.Second
	renewTick        = 25 * time.Millisecond
	clockSlack       = 10 * time.Millisecond // by which the target's clock may be slow over one interval
	phaseShift       = 250 * time.Millisecond
	maxChecksPerTick = 128 // so that many long leases do not delay a short one

	staleTokenTimeout = 5 * time.Second
)

// targetLease is a lease at the target. leases.mu guards the fields that change.
type targetLease struct {
	source.WatchedLease
	id        int64
	inherited bool      // the target had it before this process came, so a client there may hold it
	renewed   time.Time // when this process last got the answer to a renewal

	straggler  bool      // the last two renewals of a client came within one TTL; a single one may be an election at the target
	warned     bool      // the user was told of that client
	relayUntil time.Time // until when each renewal at the target is also made in the cluster
	shifted    bool      // the last check without a result has postponed the renewal
	notBefore  time.Time // the end of that postponement
	relay      bool      // a renewal in the cluster is pending
}

// due reports whether this process has to renew the lease.
func (t *targetLease) due(now time.Time) bool {
	interval := min(t.TTL/4, maxRenewInterval)
	if t.inherited {
		interval = max(interval.Truncate(time.Second), time.Second) + clockSlack
	}
	return now.Sub(t.renewed) >= interval && !now.Before(t.notBefore)
}

// observe takes the time that the lease has left at the etcd, as asked at a moment. If it ends later than this process's own
// renewal explains, a client has renewed it, and it is then renewed in the cluster too, for a whole TTL. A client's renewal that
// coincides with an own one cannot be seen, so meanwhile every second own renewal without such a sign is delayed by phaseShift.
func (t *targetLease) observe(asked, answered time.Time, left time.Duration) {
	if before := t.Noticed; t.RenewedByOther(asked, answered, left, 0) {
		t.straggler = asked.Sub(before) < t.TTL
		t.relayUntil = asked.Add(t.TTL)
	} else if asked.Before(t.relayUntil) && t.notBefore.Before(t.renewed) {
		if t.shifted = !t.shifted; t.shifted {
			t.notBefore = asked.Add(phaseShift)
		}
	}
	t.relay = t.relay || asked.Before(t.relayUntil)
}

// inherit records a lease that the target had already. A client may just have renewed it.
func (l *leases) inherit(id, seconds int64) {
	ttl := time.Duration(seconds) * time.Second
	l.mu.Lock()
	defer l.mu.Unlock()
	l.byID[id] = &targetLease{WatchedLease: source.WatchedLease{TTL: ttl}, id: id,
		inherited: true, relay: true, relayUntil: time.Now().Add(min(ttl, maxRenewInterval))}
}

// keepAlive renews the leases of the target etcd until ctx ends, because an expiry would make a revision that the cluster does
// not have. Before a renewal it checks whether a client has renewed the lease there. If that check gets no answer, the lease is
// renewed in the cluster too, to be safe.
func (l *leases) keepAlive(ctx context.Context) {
	var failing time.Time
	var stream renewals
	defer stream.close()
	for ; ctx.Err() == nil; throttle.Sleep(ctx, renewTick) {
		due, shortest := l.due()
		unchecked := l.checkForClients(ctx, l.renewer.Load(), due, shortest/8)
		due = slices.DeleteFunc(due, func(t *targetLease) bool { return time.Now().Before(t.notBefore) }) // no other goroutine sets it
		// A renewal fails once when this process changes the authentication of the target.
		switch _, err := l.renewOn(ctx, &stream, due); {
		case err == nil:
			failing = time.Time{}
			l.setRelay(unchecked)
			continue
		case failing.IsZero():
			failing = time.Now()
		case ctx.Err() == nil && time.Since(failing) > warnAfter:
			l.warn("the leases of the etcd could not be kept alive; will retry: %v", withoutGRPCPrefix(err))
		}
		throttle.Sleep(ctx, keepPause)
	}
}

// due returns the leases to renew now, and the shortest TTL of all leases, at most maxRenewInterval. Inherited leases, which the
// etcd had before this process came, cost an extra request each, so only the maxChecksPerTick that end soonest are included.
func (l *leases) due() (due []*targetLease, shortest time.Duration) {
	var inherited []*targetLease
	now, shortest := time.Now(), maxRenewInterval
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, t := range l.byID {
		switch shortest = min(shortest, t.TTL); {
		case !t.due(now):
		case t.inherited:
			inherited = append(inherited, t)
		default:
			due = append(due, t)
		}
	}
	slices.SortFunc(inherited, func(a, b *targetLease) int { return a.renewed.Add(a.TTL).Compare(b.renewed.Add(b.TTL)) })
	return append(inherited[:min(len(inherited), maxChecksPerTick)], due...), shortest
}

// checkForClients asks the etcd for the remaining time of the due leases that it had before this process came, to see whether a
// client still renews them there. It warns once of each such lease. It returns those for which it got no answer within timeout.
func (l *leases) checkForClients(ctx context.Context, at *target, due []*targetLease, timeout time.Duration) (unchecked []*targetLease) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var checks sync.WaitGroup
	for _, t := range due {
		if !t.inherited {
			continue
		}
		checks.Go(func() {
			asked := time.Now()
			a, err := pb.NewLeaseClient(at.ActiveConnection()).LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: t.id})
			l.mu.Lock()
			defer l.mu.Unlock()
			if err != nil {
				unchecked = append(unchecked, t)
				return
			}
			if t.observe(asked, time.Now(), time.Duration(a.TTL)*time.Second); t.straggler && !t.warned {
				t.warned = true
				l.warn("a client renews the lease %016x at the etcd, so it is kept alive in this cluster: point that client at this cluster", uint64(t.id))
			}
		})
	}
	checks.Wait()
	return unchecked
}

// maxStragglers is how many leases a report names.
const maxStragglers = 100

// stragglers returns the first of the leases that clients renew at the target, and how many there are.
func (l *leases) stragglers() (first []*holdfastpb.FollowStraggler, count int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, t := range l.byID {
		if t.straggler && time.Since(t.Noticed) < t.TTL {
			first = append(first, &holdfastpb.FollowStraggler{Lease: t.id, Ttl: int64(t.TTL / time.Second)})
		}
	}
	slices.SortFunc(first, func(a, b *holdfastpb.FollowStraggler) int { return cmp.Compare(a.Lease, b.Lease) })
	return first[:min(len(first), maxStragglers)], int64(len(first))
}

// setRelay has leases renewed in the cluster.
func (l *leases) setRelay(some []*targetLease) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, t := range some {
		t.relay = true
	}
}

// relay makes the pending renewals in the cluster until ctx ends. keepAlive must not wait for the cluster.
func (l *leases) relay(ctx context.Context) {
	var stream renewals
	defer stream.close()
	for ; ctx.Err() == nil; throttle.Sleep(ctx, keepPause) {
		var pending []*targetLease
		l.mu.Lock()
		for _, t := range l.byID {
			if t.relay {
				pending, t.relay = append(pending, t), false
			}
		}
		l.mu.Unlock()
		if _, err := stream.renew(ctx, l.Cluster, idsOf(pending)); err != nil {
			l.setRelay(pending)
		}
	}
}

func idsOf(some []*targetLease) (ids []int64) {
	for _, t := range some {
		ids = append(ids, t.id)
	}
	return ids
}

// renewAll gives all leases their whole TTL.
func (l *leases) renewAll(ctx context.Context) error {
	l.mu.Lock()
	all := slices.Collect(maps.Values(l.byID))
	l.mu.Unlock()
	_, err := l.renew(ctx, all...)
	return err
}

// renew renews leases at the target etcd on a new stream, and returns their TTLs. It retries while the etcd refuses the token: a
// member that is behind does not know a new token yet, and the client repeats only unary calls.
func (l *leases) renew(ctx context.Context, some ...*targetLease) ([]int64, error) {
	var s renewals
	defer s.close()
	for began := time.Now(); ; throttle.Sleep(ctx, retryPause) {
		if ttls, err := l.renewOn(ctx, &s, some); !staleToken(err) || time.Since(began) > staleTokenTimeout {
			return ttls, err
		}
	}
}

// renewOn renews leases at the target, and records when. It returns their TTLs: 0 for one that has ended.
func (l *leases) renewOn(ctx context.Context, s *renewals, some []*targetLease) ([]int64, error) {
	ttls, err := s.renew(ctx, l.renewer.Load().Client, idsOf(some))
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, t := range some {
		t.renewed = time.Now()
		t.RecordRenewal(t.renewed)
	}
	return ttls, nil
}

// renewals is a stream that stays open until it fails. The client logs in for each new stream, and on a busy
// etcd that takes a large part of a short TTL.
type renewals struct {
	stream pb.Lease_LeaseKeepAliveClient
	cancel context.CancelFunc // nil while it is closed
}

func (s *renewals) close() {
	if s.cancel != nil {
		s.cancel()
	}
	*s = renewals{}
}

// renew renews leases and returns their TTLs. A closed stream is opened at t and lasts until ctx ends.
func (s *renewals) renew(ctx context.Context, t *clientv3.Client, ids []int64) (ttls []int64, err error) {
	if len(ids) == 0 {
		return nil, nil
	}
	defer func() {
		if err != nil {
			s.close()
		}
	}()
	if s.cancel == nil {
		ctx, s.cancel = context.WithCancel(ctx)
	}
	defer time.AfterFunc(callTimeout, s.cancel).Stop()
	defer context.AfterFunc(t.Ctx(), s.cancel)() // a client that is closed repeats its login for seconds
	if s.stream == nil {
		if s.stream, err = pb.NewLeaseClient(t.ActiveConnection()).LeaseKeepAlive(ctx); err != nil {
			return nil, err
		}
	}
	return source.Renew(s.stream, ids)
}
