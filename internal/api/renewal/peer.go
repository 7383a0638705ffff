package renewal

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// The peer calls of this package.
const (
	CallRenew  = "renew"  // renews leases for a member that lags or is unhealthy
	CallAssure = "assure" // asks the leader for node.Node.AssuredTTLs
)

// leaseList has leases whose renewal was authorised. It is the request of CallRenew and CallAssure, in JSON.
type leaseList struct {
	IDs          []ident.LeaseID
	AuthRevision uint64
}

func decodeLeaseList(request []byte) (l leaseList, err error) {
	if err := json.Unmarshal(request, &l); err != nil || len(l.IDs) == 0 || len(l.IDs) > maxLeases {
		return l, fmt.Errorf("the request is not a list of 1 to %d leases", maxLeases)
	}
	return l, nil
}

func (l leaseList) command() command.Command {
	payload := command.AppendLeaseRenew(nil, &command.LeaseRenew{IDs: l.IDs})
	return command.Command{Kind: command.KindLeaseRenew, AuthRevision: l.AuthRevision, Payload: payload}
}

// peerTimeout limits a peer call. Its outcome is remembered for as long.
const peerTimeout = 5 * time.Second

var errNoPeer = errors.New("there is no such peer")

// callPeer makes a peer call, and decodes its result into response.
func (r *Renewer) callPeer(to ident.MemberID, method string, leases leaseList, response any) error {
	if to == 0 || to == r.node.MemberID() || r.o.CallPeer == nil {
		return errNoPeer
	}
	ctx, cancel := context.WithTimeout(context.Background(), peerTimeout)
	defer cancel()
	request, _ := json.Marshal(leases) // it has only numbers
	encoded, err := r.o.CallPeer(ctx, to, method, request)
	if err != nil {
		return err
	}
	return json.Unmarshal(encoded, response)
}

// lastTime records when a peer call last had some outcome.
type lastTime struct{ at atomic.Pointer[time.Time] }

func (t *lastTime) set() { t.at.Store(new(time.Now())) }

func (t *lastTime) recent() bool {
	at := t.at.Load()
	return at != nil && time.Since(*at) < peerTimeout
}
