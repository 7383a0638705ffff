package server

import (
	"context"
	"encoding/json"
	"time"

	"holdfast/internal/cluster/node"
	"holdfast/internal/lib/clientkind"
	"holdfast/internal/lib/ident"
)

// A renewal can wait in the log for longer than its TTL, for example behind large writes on a slow link. The lease does
// not expire, because an expiry would follow the renewal in the log. But clientv3 ends a session without responses. So it
// gets an interim response, with the shorter TTL that holds even if the uncommitted entries are lost. The usual
// response follows.

// isSession reports whether a stream is that of clientv3's KeepAlive, which obeys each TTL and does not count responses.
// Other clients, and the callers of KeepAliveOnce, may take any response for a complete renewal.
func isSession(ctx context.Context) bool {
	_, ends := ctx.Deadline()
	return !ends && wantsLeader(ctx) && clientkind.Of(ctx) == clientkind.Go
}

// sendInterim sends interim responses for the command's leases that have less than half of their TTL left.
func (c *renewCommand) sendInterim() {
	s := c.r.s
	left := func(id ident.LeaseID) (_ time.Duration, short bool) {
		now, _ := s.node.ClusterTime()
		l, exists := s.node.Leases().Get(id)
		d := time.Duration(l.Deadline - min(now, l.Deadline))
		return d, exists && d.Seconds() < float64(l.TTL)/2
	}
	var ids []ident.LeaseID
	var streams []*keepAlives
	for _, a := range c.list {
		if _, short := left(a.id); short && a.stream != nil && a.stream.session && len(ids) < maxRenewals {
			ids, streams = append(ids, a.id), append(streams, a.stream)
		}
	}
	if len(ids) == 0 {
		return
	}
	asked := time.Now()
	assured, err := c.r.askAssured(ids)
	if err != nil || len(assured) != len(ids) { // there is no quorum, or the leader runs an older release
		return
	}
	for i, id := range ids {
		ttl := (assured[i] - time.Since(asked)).Truncate(time.Second)
		if before, _ := left(id); ttl > before && !c.decided.Load() {
			streams[i].answerAgain(keepAliveResponse{id, int64(ttl.Seconds()), s.node.KV().Revision()})
		}
	}
}

// askAssured returns the result of node.Node.AssuredTTLs at the leader.
func (r *renewals) askAssured(ids []ident.LeaseID) (assured []time.Duration, err error) {
	s := r.s
	ctx, cancel := context.WithTimeout(context.Background(), relayTimeout)
	defer cancel()
	status := s.node.Status()
	if status.Leading || s.o.CallPeer == nil {
		return s.node.AssuredTTLs(ctx, ids)
	}
	request, _ := json.Marshal(renewRequest{IDs: ids}) // it has only numbers
	response, err := s.o.CallPeer(ctx, status.Leader, node.CallAssure, request)
	if err == nil {
		err = json.Unmarshal(response, &assured)
	}
	return assured, err
}

// AssureForPeer is the node.CallHandler of node.CallAssure. It also renews the leases, because the caller's own command
// may wait behind large ones on its way to the leader.
func (s *Server) AssureForPeer(ctx context.Context, _ string, request []byte) ([]byte, error) {
	r, err := decodeRenewRequest(request)
	if err != nil {
		return nil, err
	}
	for _, id := range r.IDs {
		s.renewals.add(renewal{id: id})
	}
	assured, err := s.node.AssuredTTLs(ctx, r.IDs)
	if err != nil {
		return nil, err
	}
	return json.Marshal(assured)
}
