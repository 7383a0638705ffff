package failback

import (
	"context"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"holdfast/internal/lib/throttle"
)

// The target is the etcd at which the cluster's revisions are replayed. A revision waits for the one before it. If an
// answer takes long, because the target has members at several places or slow disks, further revisions are sent
// meanwhile.
const (
	slowAnswer  = time.Millisecond       // with faster ones nothing is gained
	maxInflight = 64                     // revisions that are on their way at a time
	sendApart   = 300 * time.Microsecond // more closely, requests often overtake each other in the target
)

// order makes conditions that hold only directly after the last revision that it knows, or later. With them
// a revision that overtakes the one before it changes nothing.
//
// A key that was put in revision r and not changed since has the mod revision r. If the revisions after r have
// only deleted keys, each of these keys existed at r. So the last of them is gone only if all revisions up to
// its own were made.
type order struct {
	put  []byte // nil if nothing is known
	at   int64  // the revision that has put it
	gone []byte // a key that the last revision has deleted; nil if at is the last revision
}

// advance updates o so that its conditions hold only once revision r is made at the etcd. The evidence is a key that r leaves in
// place, by its mod revision, or else a key that r has deleted. If r offers neither, o is cleared, and the next revision must
// wait for the answer to r.
func (o *order) advance(r Revision) {
	type fate struct{ existed, exists bool }
	fates := make(map[string]fate)
	for _, c := range r.Changes {
		f, again := fates[string(c.Kv.Key)]
		put := c.Type == mvccpb.Event_PUT
		if !again {
			f.existed = !put || c.Kv.Version > 1
		}
		f.exists = put
		fates[string(c.Kv.Key)] = f
	}
	var gone []byte
	for _, c := range r.Changes {
		switch f := fates[string(c.Kv.Key)]; {
		case f.exists:
			*o = order{put: c.Kv.Key, at: r.Number}
			return
		case f.existed:
			gone = c.Kv.Key
		}
	}
	if _, touched := fates[string(o.put)]; o.put == nil || touched || gone == nil {
		*o = order{}
		return
	}
	o.gone = gone
}

// conditions returns the comparisons that fail while the target lacks the last revision that o knows.
func (o *order) conditions() []*pb.Compare {
	c := []*pb.Compare{{Target: pb.Compare_MOD, Result: pb.Compare_EQUAL, Key: o.put, TargetUnion: &pb.Compare_ModRevision{ModRevision: o.at}}}
	if o.gone != nil {
		c = append(c, version(o.gone, pb.Compare_EQUAL, 0))
	}
	return c
}

// planPipeline returns transactions for the leading revisions of some that can be sent without waiting for each other's answers.
// Each has conditions that fail unless the revision before it is made, so one that overtakes another changes nothing. It stops at
// the first revision for which that cannot be arranged.
func (o order) planPipeline(some []Revision) (requests []*pb.TxnRequest) {
	for _, r := range some {
		if o.put == nil || len(r.Changes) >= minDeleteRun { // the plan for a large one may need an answer of the target
			break
		}
		step, err := Plan(r, nil, maxTxnOps)
		if err != nil || len(step.Txn.Compare) == 0 { // without a condition it must not arrive twice
			break
		}
		step.Txn.Compare = append(step.Txn.Compare, o.conditions()...)
		requests = append(requests, step.Txn)
		o.advance(r)
	}
	return requests
}

// replayBatch replays some[0] at the target etcd. If the answer was slow, it then sends the following revisions without waiting
// for each other's answers. It returns how many revisions were made for certain.
func (r *run) replayBatch(ctx context.Context, some []Revision) (made int, err error) {
	began := time.Now()
	if err := r.replay(ctx, some[0]); err != nil {
		return 0, err
	}
	r.order.advance(some[0])
	if time.Since(began) < slowAnswer || some[0].Number < r.reached {
		return 1, nil
	}
	second, some := some[0].Number+1, some[1:]
	requests := r.order.planPipeline(some[:min(len(some), r.window.size())])
	for i := range requests {
		if !r.leases.ready(ctx, some[i]) {
			requests = requests[:i]
			break
		}
	}
	made = r.sendPipelined(ctx, second, requests)
	r.window.adjust(len(requests), made)
	for _, done := range some[:made] {
		r.order.advance(done)
	}
	return 1 + made, nil
}

// window limits the requests that are sent at a time. A request that overtakes another one fails, and so do all
// after it, but each costs the target a log entry. On a busy machine that happens often. So the window is at most
// one larger than the last run that arrived in order, and about half of all requests succeed at worst.
type window struct{ inOrder int }

func (w window) size() int { return min(w.inOrder+1, maxInflight) }

// adjust records that the first made of sent requests have succeeded.
func (w *window) adjust(sent, made int) {
	if made < sent || made > w.inOrder {
		w.inOrder = made
	}
}

// sendPipelined sends the requests for the revisions from first on, and returns how many of these the target has
// made for certain. replay finds out what has become of the next one.
func (r *run) sendPipelined(ctx context.Context, first int64, requests []*pb.TxnRequest) (made int) {
	answers, failures := r.target.txns(ctx, requests)
	for i, a := range answers {
		switch {
		case failures[i] != nil:
			r.unanswered = r.unanswered || !refused(rpctypes.Error(failures[i]))
		case made == i && a.Succeeded && a.Header.Revision == first+int64(made):
			made++
		}
	}
	return made
}

// txns sends transactions one after the other, and waits for all answers.
func (t *target) txns(ctx context.Context, requests []*pb.TxnRequest) (answers []*pb.TxnResponse, failures []error) {
	ctx, stop := context.WithTimeout(ctx, callTimeout)
	defer stop()
	answers, failures = make([]*pb.TxnResponse, len(requests)), make([]error, len(requests))
	var all sync.WaitGroup
	for i, request := range requests {
		all.Go(func() { answers[i], failures[i] = t.kv.Txn(ctx, request) })
		throttle.Sleep(ctx, sendApart)
	}
	all.Wait()
	return answers, failures
}
