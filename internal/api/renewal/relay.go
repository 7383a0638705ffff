package renewal

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"holdfast/internal/api/rpcerror"
	"holdfast/internal/cluster/health"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/machine"
)

// A follower of etcd renews leases without its log, so its clients keep them while its disk stalls or a wrong MTU stops
// replication. Here a renewal is a command, whose result such a member does not learn. So it relays the command: the
// other members propose it too, and the first result counts.

// relayResult is the response of CallRenew.
type relayResult struct {
	Revision ident.Revision
	TTLs     []byte // the body of the machine's reply
}

// relayDelay is how long a healthy follower waits for a result before it asks the leader. Over a slow link, the command
// and its entry can wait behind large writes, which peer calls do not.
const relayDelay = 500 * time.Millisecond

// Relays reports whether keep-alives are answered in spite of the member's fault. With a bad disk, that holds until a
// relay fails. Bad links must prove that they carry small messages, so it has a lease renewed that does not exist.
func (r *Renewer) Relays(state health.State) bool {
	if state.MajorityElsewhere && state.Fault.OfLinks() {
		r.add(request{})
		return r.relayWorked.recent()
	}
	return state.MajorityElsewhere && !r.relayFailed.recent()
}

// relayIfDelayed waits for the batch's result, and gets it from another member if this one lags or is unhealthy.
func (b *batch) relayIfDelayed() {
	r, lagging := b.r, time.After(relayDelay)
	for state, changed := r.node.Health(); !state.MajorityElsewhere; state, changed = r.node.Health() {
		select {
		case <-b.done:
			return
		case <-lagging:
			go b.relayTo(r.node.Status().Leader)
		case <-changed:
		}
	}
	members, _ := r.node.Members(context.Background(), false) // only a linearizable list can fail
	var asked sync.WaitGroup
	for _, m := range members {
		asked.Go(func() {
			if b.relayTo(m.ID) {
				r.relayWorked.set()
			}
		})
	}
	asked.Wait()
	// If the leader still answers, the log is slow for all members, and the streams would gain nothing by moving.
	// Otherwise the peers cannot be reached.
	if !b.decided.Load() && !r.leaderAssured.recent() {
		r.relayFailed.set()
		r.o.RelayFailed()
	}
}

// relayTo has another member propose the command, and reports whether that gave a result.
func (b *batch) relayTo(to ident.MemberID) bool {
	var result relayResult
	if b.r.callPeer(to, CallRenew, b.leases, &result) != nil {
		return false
	}
	b.OnResult(machine.Reply{Revision: result.Revision, Body: result.TTLs}, nil, false)
	return true
}

// RenewForPeer is the node.CallHandler of CallRenew.
func (r *Renewer) RenewForPeer(ctx context.Context, _ string, request []byte) ([]byte, error) {
	leases, err := decodeLeaseList(request)
	if err != nil {
		return nil, err
	}
	reply, err := r.node.Propose(ctx, leases.command())
	if err := rpcerror.Outcome(reply, err); err != nil {
		return nil, err
	}
	return json.Marshal(relayResult{reply.Revision, reply.Body})
}
