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

// A CallHandler serves a peer call. argument is what follows the call's name and a space, if anything.
type CallHandler func(ctx context.Context, argument string, request []byte) ([]byte, error)

// HandleCall sets the handler of a peer call. Until then the member refuses that call; see ExpectCalls.
func (p *Peers) HandleCall(name string, h CallHandler) { p.callHandlers.Store(name, h) }

// ExpectCalls names peer calls that the layers above the node may handle later. Until then they are answered with
// ErrStarting, so that the member that asks does not take that for a failure. awaited adds what the start
// waits for. All releases look for the text of ErrStarting inside the answer.
func (p *Peers) ExpectCalls(awaited func() string, names ...string) {
	starting := func(context.Context, string, []byte) ([]byte, error) {
		return nil, fmt.Errorf("%w: %s", ErrStarting, awaited())
	}
	for _, name := range names {
		p.callHandlers.LoadOrStore(name, CallHandler(starting))
	}
}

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
	return nil, fmt.Errorf("this member knows no question %q; it runs another version of Holdfast", method)
}
