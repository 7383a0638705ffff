package failback

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/status"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/throttle"
)

// A failback replays the cluster's revisions at an etcd, the target, and then hands the writes over to it. Until then
// the target is closed to all users but root. A hold makes the cluster's writes wait for the handover. Opening is the
// state after it, until the target is open. A fence is a CORRUPT alarm that has stopped the target's writes since the
// cluster took over from it (the cut-over).

// Options are what Run needs.
type Options struct {
	Cluster         *clientv3.Client // with the role root
	ClusterPassword string           // of root at the cluster, if it is known
	// Open connects to the target. It logs in unless user is empty.
	Open func(user, password string) (*clientv3.Client, error)
	// Diagnose, if not nil, is called when the target does not answer. An error says why it never will.
	Diagnose        func(context.Context) error
	CertificateUser string                           // the common name of the certificate that Open uses, or ""
	User, Password  string                           // root at the target; without them Run uses the certificate or LockPassword
	MaxHold         time.Duration                    // for which nobody may accept writes
	KeepReady       bool                             // repeat revisions until ctx ends, and do not hand over
	Progress        func(format string, args ...any) // shows what is going on; the next text replaces it
	Warn            func(format string, args ...any) // shows what must be read
}

// Result says how a failback has ended.
type Result struct {
	Revision int64         `json:"revision"`          // the last one of the cluster
	Held     time.Duration `json:"heldNanoseconds"`   // for which nobody accepted writes; 0 if an earlier process had begun
	Fronts   bool          `json:"fronts"`            // members pass writes on to the target
	Before   bool          `json:"before"`            // the target had the keys already
	StoodBy  bool          `json:"stoodBy,omitempty"` // another process was the replayer when this one ended
}

// run is the state of one failback in this process.
type run struct {
	Options
	follow       holdfastpb.FollowClient // of the cluster
	cluster      uint64                  // its id
	endpoints    []string                // of its members
	admin        *target                 // as root
	target       *target                 // admin, or as the user of this replayer
	leases       *leases
	stopKeeping  context.CancelFunc // ends the renewals of leases
	stopBeating  context.CancelFunc // ends the heartbeat
	watchCtx     context.Context    // of the watch, which outlives the step that opens it
	changes      clientv3.WatchChan // nil if the watch must be opened
	unwatch      context.CancelFunc
	waiting      []Revision   // that have arrived and are not repeated yet
	at           atomic.Int64 // the revision of the target
	order        order        // as of that revision
	window       window
	reached      int64           // the revision of the target at the last claim, which may be above at
	unanswered   bool            // a request may still arrive at the target
	deleted      time.Time       // when this process last deleted the user of a replayer
	copiedMarks  map[string]bool // marks of the target that the cluster has too
	targetAccess *access         // as this process has made it; nil if it is not known
	fronts       bool
	handed       bool // the cluster has handed over to the target
	follows      bool // the cluster followed an etcd when this process began, perhaps after a return

	warned atomic.Pointer[string] // the last warning
}

func newRun(o Options) *run {
	r := &run{Options: o, copiedMarks: map[string]bool{}, stopBeating: func() {}}
	r.leases = &leases{run: r, byID: map[int64]*targetLease{}, wanted: map[int64]int64{}}
	return r
}

func (r *run) close() {
	if r.admin != nil {
		r.use(r.admin)
		r.admin.Close()
	}
}

// Run does the failback: it replays the cluster's revisions at an etcd, and then hands the writes over to it. If another process
// does the same, Run waits and starts over. After an error the cluster accepts writes as before, unless the error is ErrReopened,
// or says that the cluster has handed over or that nobody knows.
func Run(ctx context.Context, o Options) (Result, error) {
	for {
		r := newRun(o)
		r.follow = holdfastpb.NewFollowClient(o.Cluster.ActiveConnection())
		result, err := r.attempt(ctx)
		superseded := errors.Is(err, errSuperseded)
		if superseded {
			err = r.standBy(ctx)
		}
		r.close()
		switch {
		case superseded && err == nil:
		case superseded && o.KeepReady && err == ctx.Err():
			return Result{Revision: r.at.Load(), StoodBy: true}, nil
		case err != nil && strings.Contains(err.Error(), rpctypes.ErrNoSpace.Error()):
			return result, fmt.Errorf("%w. The etcd is full: restart its members with a larger --quota-backend-bytes, or defragment them. Then run this command again, which clears the alarm", err)
		case !errors.Is(err, errHandedOver):
			r.reportDivergence(ctx, err)
			return result, err
		case o.KeepReady:
			s, _ := r.state(ctx) // without an answer, the last revision that this process knows will do
			return Result{Revision: max(r.at.Load(), s.GetHeader().GetRevision()), Before: true}, nil
		}
		// The other process may have ended before it has opened the target.
	}
}

// attempt makes one attempt at the failback, or finishes one that another process has begun. It returns errHandedOver
// if another process hands over meanwhile, and errSuperseded if another one is the replayer.
func (r *run) attempt(outer context.Context) (result Result, err error) {
	var background sync.WaitGroup
	ctx, cancel := context.WithCancelCause(outer)
	r.watchCtx = ctx
	defer func() {
		cancel(nil)
		background.Wait()
		// Whatever has failed, the cause may be that another process has taken over.
		if errors.Is(context.Cause(ctx), errSuperseded) || err != nil && r.target != nil && errors.Is(r.target.confirm(outer), errSuperseded) {
			err = errSuperseded
		}
	}()
	state, err := r.state(ctx)
	if err != nil {
		return Result{}, err
	}
	r.handed, r.follows = state.Opening, state.State == following
	if err := r.connect(ctx); err != nil {
		if state.Opening {
			err = unfinished(err)
		}
		return Result{}, err
	}
	keeping, stop := context.WithCancel(ctx)
	defer stop()
	r.stopKeeping = stop
	background.Go(func() { r.leases.keepAlive(keeping) })
	background.Go(func() { r.leases.relay(keeping) })
	if r.followsTarget(state) {
		if state.Opening || !r.KeepReady {
			return r.finishEarlier(ctx, state)
		}
		if state, err = r.awaitCutOver(ctx); ctx.Err() != nil {
			return Result{}, nil
		} else if err != nil {
			return Result{}, err
		}
	}
	if err := r.checkTarget(ctx, state); err != nil {
		return Result{}, err
	}
	if state, err = r.lookForOthers(ctx); err != nil {
		return Result{}, err
	}
	beating, stop := context.WithCancel(ctx)
	defer stop()
	r.stopBeating = stop
	background.Go(func() {
		if err := r.heartbeat(beating); err != nil {
			cancel(err)
		}
	})
	if err := r.prepare(ctx, state); err != nil {
		return Result{}, err
	}
	if r.KeepReady {
		return r.keepReady(ctx)
	}
	if err := r.catchUp(ctx); err != nil {
		return Result{}, err
	}
	return r.handOver(ctx)
}

// finishEarlier handles a cluster that has handed its writes over to the target etcd already. If the process that did so has not
// opened the etcd to clients (state.Opening), it does that now. Otherwise it reports that there is nothing to do.
func (r *run) finishEarlier(ctx context.Context, state *holdfastpb.FollowStateResponse) (Result, error) {
	switch {
	case !state.Opening:
		return Result{Revision: state.Header.Revision, Before: true}, nil
	case r.KeepReady:
		return Result{}, errors.New("this cluster has handed over to the etcd, but the return is not finished: run this command without --keep-ready at once")
	}
	return Result{Revision: state.Header.Revision, Fronts: len(state.Endpoints) > 0}, r.resume(ctx)
}

// checkTarget fails if the target was reopened, or if its comparison with the cluster fails.
func (r *run) checkTarget(ctx context.Context, state *holdfastpb.FollowStateResponse) error {
	if err := r.checkNotReopened(ctx); err != nil {
		return err
	}
	// An earlier process may have closed the target and lowered its fence. Then its leases must not run out while
	// this one waits for a hold and compares the keys. prepare reads them again, and reports what is wrong.
	if r.target.enabled && state.State == "alone" {
		_, _ = r.leases.read(ctx)
	}
	return r.compare(ctx)
}

// reportDivergence tells the cluster if err shows that the target etcd's history has diverged, so that "follow status" stops
// offering a failback to it. The report encodes that as a negative TargetRevision, -revision-1.
func (r *run) reportDivergence(ctx context.Context, err error) {
	if !diverged(err) {
		return
	}
	if s, _ := r.state(ctx); s.GetWayBack().GetTarget() == r.target.cluster {
		_ = do(ctx, r.follow.Beside, &holdfastpb.FollowBesideRequest{Target: r.target.cluster, TargetRevision: -r.at.Load() - 1}) // err says it too
	}
}

// warn shows a warning, unless it is the last one again. Any goroutine may call it.
func (r *run) warn(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if last := r.warned.Swap(&text); last == nil || *last != text {
		r.Warn("%s", text)
	}
}

func (r *run) state(ctx context.Context) (*holdfastpb.FollowStateResponse, error) {
	s, err := call(ctx, r.follow.State, &holdfastpb.FollowStateRequest{})
	if err != nil {
		return nil, &ClusterError{err}
	}
	return s, nil
}

// ClusterError means that the cluster has not told its state.
type ClusterError struct{ Cause error }

func (e *ClusterError) Error() string {
	return fmt.Sprintf("ask this cluster for its state: %v", withoutGRPCPrefix(e.Cause))
}

func (e *ClusterError) Unwrap() error { return e.Cause }

func (r *run) followsTarget(s *holdfastpb.FollowStateResponse) bool {
	return s.State == following && s.Source == r.target.cluster
}

// checkNotHandedOver returns errHandedOver if the cluster no longer decides about writes.
func (r *run) checkNotHandedOver(ctx context.Context) error {
	s, err := r.state(ctx)
	if err == nil && s.State == following {
		return errHandedOver
	}
	return err
}

const (
	held    = "is about to finish" // is in the leader's refusal while a hold stands
	maxHold = time.Minute          // that a leader grants
)

// check asks the leader whether the cluster could hand over to the target, and follow it afterwards. It waits
// for the end of a hold, which a process that was killed may have left.
func (r *run) check(ctx context.Context) error {
	for began := time.Now(); ; throttle.Sleep(ctx, metadataInterval/4) {
		// The leader asks the members of the target one after the other, which can take longer than one answer.
		asked, cancel := context.WithTimeout(ctx, 3*callTimeout)
		check, err := r.follow.Hold(asked, &holdfastpb.FollowHoldRequest{Target: r.target.cluster, OnlyCheck: true})
		cancel()
		if err == nil {
			r.fronts = check.Fronts
			return nil
		}
		if s, _ := r.state(ctx); s != nil && r.followsTarget(s) {
			return errHandedOver
		}
		if !strings.Contains(err.Error(), held) || time.Since(began) > maxHold+callTimeout {
			return withoutGRPCPrefix(err)
		}
		r.Progress("waiting until another process has ended its hold on the writes of this cluster")
	}
}

// compare finds out whether the target holds an earlier state of the cluster, and opens the watch for what
// came afterwards. It changes nothing, because the target may hold other data.
func (r *run) compare(ctx context.Context) error {
	alarms, err := r.target.alarms(ctx)
	if err != nil {
		return err
	}
	if err := r.target.checkRoom(ctx, alarms); err != nil {
		return err
	}
	if err := r.check(ctx); err != nil {
		return err
	}
	at, err := latestRevision(ctx, r.target.Client)
	if err != nil {
		return fmt.Errorf("ask the etcd for its revision: %w", err)
	}
	own, err := latestRevision(ctx, r.Cluster)
	if err != nil {
		return fmt.Errorf("ask this cluster for its revision: %w", err)
	}
	if r.at.Store(min(at, own)); at > own {
		return fmt.Errorf("the etcd is at revision %d, and this cluster only at %d: %w", at, own, errAhead)
	}
	r.watch()
	r.Progress("comparing the keys at revision %d", at)
	return r.sameKeys(ctx, at)
}

// SeeBackBySnapshot ends an error after which the etcd cannot be brought up to date. Its data may still be needed.
const SeeBackBySnapshot = "See migration.md#back-by-a-snapshot in the manual"

var errAhead = errors.New("it holds something else, or somebody has written there. Nothing was changed there. " +
	SeeBackBySnapshot)

// watch opens the watch for the revisions that the target lacks.
func (r *run) watch() {
	if r.unwatch != nil {
		r.unwatch()
	}
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(r.watchCtx))
	r.waiting = nil
	r.changes, r.unwatch = r.Cluster.Watch(ctx, "\x00", clientv3.WithFromKey(), clientv3.WithRev(r.at.Load()+1), clientv3.WithFragment()), cancel
}

// prepare makes the target etcd ready for the replay: it starts to keep its leases alive, locks clients out by authentication,
// and only then clears the alarms that have stopped its writes since the cluster took over.
func (r *run) prepare(ctx context.Context, state *holdfastpb.FollowStateResponse) error {
	// The report tells the leader that the renewals which follow are not those of a client.
	if _, err := r.leasesAndUsers(ctx); err != nil {
		return err
	}
	switch expired, err := r.leases.read(ctx); {
	case err != nil:
		return err
	case expired != 0:
		return fmt.Errorf("the lease %x has run out at the etcd, and would expire as soon as the etcd accepts changes: restart the members of the etcd, which resets all leases to their full TTL, and run this again at once", uint64(expired))
	}
	r.Progress("locking other clients out of the etcd")
	if err := r.closeTarget(ctx); err != nil {
		return err
	}
	if state.State == "took over" && state.Source == r.target.cluster { // the leader would close it again
		if err := do(ctx, r.follow.End, &holdfastpb.FollowEndRequest{}); err != nil {
			if s, _ := r.state(ctx); s.GetState() != "alone" { // otherwise another process was faster
				return fmt.Errorf("have this cluster forget its source: %w", withoutGRPCPrefix(err))
			}
		}
	}
	alarms, err := r.target.alarms(ctx)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(alarms, isFull) {
		r.warn("the alarm NOSPACE of the etcd is cleared; the etcd raises it again if it still has no room")
	}
	return r.target.disarm(ctx, alarms)
}

var errHandedOver = errors.New("another process has handed over to the etcd meanwhile")

const following = "following" // the state of a cluster that follows the target, or another one

// advance replays revisions until the target has the given one. If ctx ends, the error says what is missing.
func (r *run) advance(ctx context.Context, to int64) (err error) {
	defer func() {
		if err != nil && err == ctx.Err() {
			err = fmt.Errorf("wait until the etcd has revision %d; it is at revision %d: %w", to, r.at.Load(), err)
		}
	}()
	for r.at.Load() < to {
		if len(r.waiting) == 0 {
			if err := r.receive(ctx, to); err != nil {
				return err
			}
			continue
		}
		next := r.waiting[0]
		if next.Number != r.at.Load()+1 {
			return fmt.Errorf("this cluster has sent revision %d after %d", next.Number, r.at.Load())
		}
		made, err := r.replayBatch(ctx, r.waiting[:min(int64(len(r.waiting)), to-r.at.Load())])
		if err != nil {
			return err
		}
		r.at.Add(int64(made))
		r.waiting = r.waiting[made:]
		if behind := to - r.at.Load(); behind > 0 {
			r.Progress(behindFormat, behind)
		}
	}
	return nil
}

const behindFormat = "the etcd is %d revisions behind"

// receive reads events from the watch on the cluster into r.waiting, which must be empty. It reads on until it has the revision
// to, or maxInflight events, because each call costs a request to the cluster and only revisions that wait together can be
// pipelined. It may return nil without any if the watch must be reopened.
func (r *run) receive(ctx context.Context, to int64) error {
	if r.changes == nil {
		r.watch()
	}
	var events []*clientv3.Event
	for len(events) == 0 || len(events) < maxInflight && events[len(events)-1].Kv.ModRevision < to {
		select {
		case a, open := <-r.changes:
			if a.Err() != nil || !open {
				r.changes = nil
				return r.watchEnded(ctx, a.Err())
			}
			events = append(events, a.Events...)
		case <-ctx.Done():
			r.changes = nil
			return ctx.Err()
		}
	}
	// After another process has handed over, the changes are those of the target itself.
	if err := r.checkNotHandedOver(ctx); err != nil {
		r.changes = nil
		return err
	}
	r.enqueue(events)
	return nil
}

// watchEnded returns nil if the watch can be opened again after it has ended with err.
func (r *run) watchEnded(ctx context.Context, err error) error {
	if err != nil && !errors.Is(err, rpctypes.ErrNoLeader) && !staleToken(err) {
		return r.historyGone(err, r.at.Load())
	}
	throttle.Sleep(ctx, pollInterval)
	if staleToken(err) {
		return r.checkNotHandedOver(ctx) // the client logs in again for such a call, but not for a watch
	}
	return ctx.Err()
}

// staleToken reports whether a watch was refused for its token. A member that is behind does not know a new
// one yet. The refusal of a watch is only a text.
func staleToken(err error) bool {
	return err != nil && (strings.Contains(err.Error(), rpctypes.ErrInvalidAuthToken.Error()) || strings.Contains(err.Error(), rpctypes.ErrAuthOldRevision.Error()))
}

// enqueue groups events by revision and appends them to r.waiting. It drops the cached TTLs, because a lease may have
// been granted anew.
func (r *run) enqueue(events []*clientv3.Event) {
	clear(r.leases.wanted)
	for _, e := range events {
		if n := len(r.waiting); n == 0 || r.waiting[n-1].Number != e.Kv.ModRevision {
			r.waiting = append(r.waiting, Revision{Number: e.Kv.ModRevision})
		}
		last := &r.waiting[len(r.waiting)-1]
		last.Changes = append(last.Changes, (*mvccpb.Event)(e))
	}
}

// minCatchUpTime is how long the last revisions may take in any case, so that a small MaxHold comes to an end, too.
const minCatchUpTime = 50 * time.Millisecond

// nearRounds is how many rounds of less than a second catchUp makes at most. More would not come closer.
const nearRounds = 5

// catchUp replays revisions in rounds, to keep the coming pause of writes short. It stops when a round takes less than a quarter
// of MaxHold, or after nearRounds rounds of less than a second, when more would not come closer.
func (r *run) catchUp(ctx context.Context) error {
	for shortRounds := 0; ; {
		to, err := latestRevision(ctx, r.Cluster)
		if err != nil {
			return fmt.Errorf("ask this cluster for its revision: %w", err)
		}
		r.Progress(behindFormat, to-r.at.Load())
		began := time.Now()
		if err := r.advance(ctx, to); err != nil {
			return err
		}
		took := time.Since(began)
		if took < time.Second {
			shortRounds++
		}
		if took < max(r.MaxHold/4, minCatchUpTime) || shortRounds == nearRounds {
			return nil
		}
	}
}

// leasesAndUsers reads the leases, users and roles of the cluster. For "follow status", it reports how far the
// target is and which leases clients renew there.
func (r *run) leasesAndUsers(ctx context.Context) (*holdfastpb.FollowBesideResponse, error) {
	q := &holdfastpb.FollowBesideRequest{Target: r.leases.renewer.Load().cluster, TargetRevision: r.at.Load()}
	q.Stragglers, q.StragglerCount = r.leases.stragglers()
	b, err := call(ctx, r.follow.Beside, q)
	if err != nil {
		return nil, fmt.Errorf("read the leases and users of this cluster: %w", withoutGRPCPrefix(err))
	}
	return b, nil
}

// withoutGRPCPrefix returns an error of the cluster without the words that gRPC puts before it.
func withoutGRPCPrefix(err error) error {
	if s, ok := status.FromError(err); ok && err != nil {
		return errors.New(s.Message())
	}
	return err
}
