package node

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"holdfast/internal/lib/ident"
)

// CallHash is the peer call that asks for the hash of a member's keys. The Checker answers it.
const CallHash = "hashkv"

// CallLead is the peer call by which a leader asks its chosen successor whether it can lead. The answer is
// empty, or the reason why it cannot.
const CallLead = "lead"

// Peer calls that the layers above the node serve; see HandleCall.
const (
	CallReport   = "report"   // asks for a member's status report
	CallBusy     = "busy"     // asks for a member's recent activity
	CallRecord   = "record"   // asks for a part of a member's record; a space and "events" or "load" follow
	CallRenew    = "renew"    // renews leases for a member that lags or is unhealthy
	CallAssure   = "assure"   // asks the leader for AssuredTTLs
	CallMayRenew = "mayrenew" // asks the leader whether a token may renew a lease
	CallTimeline = "timeline" // asks which timeline a member has seen in an archive
	CallRepair   = "repair"   // makes a member in quarantine fetch its state again
	CallFollow   = "follow"   // asks the leader about a migration; a space and a method follow the name
)

// A CallHandler serves a peer call. argument is what follows the call's name and a space, if anything.
type CallHandler func(ctx context.Context, argument string, request []byte) ([]byte, error)

// HandleCall sets the handler of a peer call. Until then the member refuses that call.
func (p *Peers) HandleCall(name string, h CallHandler) { p.callHandlers.Store(name, h) }

// ErrStarting is the answer to a peer call whose handler is not registered yet.
var ErrStarting = errors.New("this member is still starting")

// Call answers a peer call of another member.
func (p *Peers) Call(ctx context.Context, from ident.MemberID, method string, request []byte) ([]byte, error) {
	name, argument, _ := strings.Cut(method, " ")
	if answer, ok := p.transferCalls[name]; ok {
		return answer(from, request)
	}
	if h, ok := p.callHandlers.Load(name); ok {
		return h.(CallHandler)(ctx, argument, request)
	}
	switch name {
	case CallReport, CallBusy, CallRecord, CallRenew, CallAssure, CallMayRenew, CallTimeline, CallRepair, CallFollow:
		return nil, ErrStarting
	}
	return nil, fmt.Errorf("this member knows no question %q; it runs another version of Holdfast", method)
}
