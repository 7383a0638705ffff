package server

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"holdfast/internal/api/rpcerror"
	"holdfast/internal/cluster/health"
	"holdfast/internal/cluster/node"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// A follower of etcd renews leases without its log, so its clients keep them while its disk stalls or a wrong MTU stops
// replication. Here a renewal is a command, whose result such a member does not learn. So it relays the command: the
// other members propose it too, and the first result counts. It does no harm if all are applied.

// renewRequest is a renewal that was authorised. It is the request of node.CallRenew and node.CallAssure, in JSON.
type renewRequest struct {
	IDs          []ident.LeaseID
	AuthRevision uint64
}

// renewResult is the response of node.CallRenew.
type renewResult struct {
	Revision ident.Revision
	TTLs     []byte // the body of the machine's reply
}

// relayDelay is how long a healthy follower waits for a result before it asks the leader. Over a slow link, the command
// and its entry can wait behind large writes, which peer calls do not.
const relayDelay = 500 * time.Millisecond

// relayTimeout limits a relay. Its outcome is remembered for as long.
const relayTimeout = 5 * time.Second

func decodeRenewRequest(request []byte) (r renewRequest, err error) {
	if err := json.Unmarshal(request, &r); err != nil || len(r.IDs) == 0 || len(r.IDs) > maxRenewals {
		return r, fmt.Errorf("the request is not a list of 1 to %d leases", maxRenewals)
	}
	return r, nil
}

func (r renewRequest) command() command.Command {
	payload := command.AppendLeaseRenew(nil, &command.LeaseRenew{IDs: r.IDs})
	return command.Command{Kind: command.KindLeaseRenew, AuthRevision: r.AuthRevision, Payload: payload}
}

// relays reports whether keep-alives are answered in spite of the member's fault. With a bad disk, that holds until a
// relay fails. Bad links must prove that they carry small messages, so it has a lease renewed that does not exist.
func (r *renewals) relays(state health.State) bool {
	recent := func(at int64) bool { return time.Since(time.Unix(0, at)) < relayTimeout }
	if state.MajorityElsewhere && state.Fault.OfLinks() {
		r.add(renewal{})
		return recent(r.relayWorked.Load())
	}
	return state.MajorityElsewhere && !recent(r.relayFailed.Load())
}

// relayIfDelayed waits for the command's result, and gets it from another member if this one lags or is unhealthy.
func (c *renewCommand) relayIfDelayed() {
	s, lagging := c.r.s, time.After(relayDelay)
	for state, changed := s.node.Health(); !state.MajorityElsewhere; state, changed = s.node.Health() {
		select {
		case <-c.done:
			return
		case <-lagging:
			go c.relayTo(s.node.Status().Leader)
		case <-changed:
		}
	}
	members, _ := s.node.Members(context.Background(), false) // only a linearizable list can fail
	var asked sync.WaitGroup
	for _, m := range members {
		asked.Go(func() {
			if c.relayTo(m.ID) {
				c.r.relayWorked.Store(time.Now().UnixNano())
			}
		})
	}
	if asked.Wait(); !c.decided.Load() { // older releases do not know the call
		c.r.relayFailed.Store(time.Now().UnixNano())
		s.monitor.moveStreams()
	}
}

// relayTo has another member propose the command, and reports whether that gave a result.
func (c *renewCommand) relayTo(to ident.MemberID) bool {
	s := c.r.s
	if to == s.node.MemberID() || s.o.CallPeer == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), relayTimeout)
	defer cancel()
	request, _ := json.Marshal(c.request) // it has only numbers
	var result renewResult
	if response, err := s.o.CallPeer(ctx, to, node.CallRenew, request); err != nil || json.Unmarshal(response, &result) != nil {
		return false
	}
	c.OnResult(machine.Reply{Revision: result.Revision, Body: result.TTLs}, nil, false)
	return true
}

// RenewForPeer is the node.CallHandler of node.CallRenew.
func (s *Server) RenewForPeer(ctx context.Context, _ string, request []byte) ([]byte, error) {
	r, err := decodeRenewRequest(request)
	if err != nil {
		return nil, err
	}
	reply, err := s.node.Propose(ctx, r.command())
	if err := rpcerror.Outcome(reply, err); err != nil {
		return nil, err
	}
	return json.Marshal(renewResult{reply.Revision, reply.Body})
}
