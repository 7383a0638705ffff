package node

import (
	"context"
	"sync"
	"sync/atomic"

	"holdfast/internal/cluster/proposal"
	"holdfast/internal/cluster/transport"
	"holdfast/internal/state/machine"
)

// Trust says how far the member's own state is trusted. Each level includes the restrictions of the
// levels before it. Package integrity sets it.
type Trust int32

// The trust levels, from best to worst.
const (
	Trusted  Trust = iota // the member serves clients and may lead
	Doubted               // it refuses reads and writes
	Accused               // it also hands leadership over and does not campaign
	Wrong                 // it also sends no snapshots to other members
	Diverged              // as Wrong, but its state must be kept
)

// TrustState holds the member's trust level.
type TrustState struct {
	proposals *proposal.Queue
	loop      *loopInput

	discarding atomic.Bool  // the store is damaged, so entries are dropped instead of applied
	keyless    atomic.Bool  // see keyless.go
	level      atomic.Int32 // as the Checker has set it
	mu         struct {
		sync.Mutex
		corrupt chan struct{} // closed while reads and writes are refused
	}
}

// atLeast reports whether the member has the restrictions of the trust level s.
func (g *TrustState) atLeast(s Trust) bool { return g.restrictions() >= s }

// restrictions returns the trust level whose restrictions apply. A keyless member has those of Wrong.
func (g *TrustState) restrictions() Trust {
	if g.keyless.Load() {
		return max(g.Level(), Wrong)
	}
	return g.Level()
}

// Set sets the member's trust level. When the member stops being Trusted, all undecided commands of clients are
// answered with ErrCorrupt, because their replies would come from a state that may be wrong.
func (g *TrustState) Set(s Trust) { g.change(func() { g.level.Store(int32(s)) }) }

// setKeyless begins or ends the restrictions of a keyless member.
func (g *TrustState) setKeyless(keyless bool) { g.change(func() { g.keyless.Store(keyless) }) }

// change calls set, and acts on what that has changed about the restrictions.
func (g *TrustState) change(set func()) {
	g.mu.Lock()
	was := g.restrictions()
	set()
	s, refusal := g.restrictions(), g.refusal()
	switch {
	case s != Trusted && was == Trusted:
		close(g.mu.corrupt)
	case s == Trusted && was != Trusted:
		g.mu.corrupt = make(chan struct{})
	}
	g.mu.Unlock()
	if s != Trusted && was == Trusted {
		g.proposals.FailClients(refusal)
	}
	if (s >= Accused) != (was >= Accused) {
		g.loop.run(func(l *loopState) error {
			l.replica.Abstain(g.atLeast(Accused))
			return nil
		})
	}
}

// Level returns the member's trust level. A keyless member can be Trusted.
func (g *TrustState) Level() Trust { return Trust(g.level.Load()) }

// distrusted reports whether the member's state may be wrong.
func (g *TrustState) distrusted() bool { return g.Level() != Trusted }

// Refusal returns the error for a call that the member refuses because it is Corrupt: ErrCorrupt or ErrKeyless.
func (n *Node) Refusal() error { return n.Trust.refusal() }

func (g *TrustState) refusal() error {
	if g.distrusted() {
		return ErrCorrupt
	}
	return ErrKeyless
}

// SetDiscarding decides whether committed entries are discarded instead of applied. This is for a member whose state is
// not trusted, until Refetch has replaced the state. The replacement also ends the discarding.
func (g *TrustState) SetDiscarding(discard bool) { g.discarding.Store(discard) }

// Corrupt reports whether the member refuses reads and writes, because its state is not trusted or it is Keyless.
func (n *Node) Corrupt() bool { return n.Trust.corrupt() }

func (g *TrustState) corrupt() bool { return g.atLeast(Doubted) }

// CorruptNotify returns a channel that is closed while the member is Corrupt.
func (n *Node) CorruptNotify() <-chan struct{} {
	n.Trust.mu.Lock()
	defer n.Trust.mu.Unlock()
	return n.Trust.mu.corrupt
}

// Damaged reports whether the store is damaged and must not be read. A read that meets the damage
// would stop the member. It remains true until another store has replaced this one.
func (n *Node) Damaged() bool { return n.Trust.damaged() }

func (g *TrustState) damaged() bool { return g.discarding.Load() }

// A Checker decides about the member's trust level. The node notifies it of the events below.
// Only Run and Hash may block.
type Checker interface {
	// Begin is called by New, when the node is complete but does not run yet.
	Begin(n *Node)
	// Run is one of the node's goroutines. ctx ends when the node stops or has failed.
	Run(ctx context.Context)
	// Alarms is called by the applier when the set of alarms has changed.
	Alarms(alarms []machine.Alarm)
	// Applied is called by the applier after every batch.
	Applied(p *machine.Pending)
	// Adopted is called when a snapshot has replaced the member's state.
	Adopted()
	// Diverged is called by the loop when a leader has contradicted a committed entry (replica.R6).
	Diverged(proof string)
	// Report is called by the loop with each message of kind KindDigest.
	Report(m transport.Message)
	// Hash answers the peer call CallHash.
	Hash(ctx context.Context, question []byte) (answer []byte, err error)
	// Advise adds to the cause of a failure what an operator can do about it. The caller may hold locks.
	Advise(failure error) error
	// Failed is called once after the member has failed, before Run's ctx ends.
	Failed(failure error)
}

// nopChecker is the Checker of a node whose state is always trusted.
type nopChecker struct{}

func (nopChecker) Begin(*Node)              {}
func (nopChecker) Run(context.Context)      {}
func (nopChecker) Alarms([]machine.Alarm)   {}
func (nopChecker) Applied(*machine.Pending) {}
func (nopChecker) Adopted()                 {}
func (nopChecker) Diverged(string)          {}
func (nopChecker) Report(transport.Message) {}
func (nopChecker) Advise(err error) error   { return err }
func (nopChecker) Failed(error)             {}

func (nopChecker) Hash(context.Context, []byte) ([]byte, error) { return nil, ErrCorrupt }
