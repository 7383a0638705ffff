package node

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"

	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/event"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// Cluster time is the clock of leases and tokens. Each entry carries it, and a new leader continues it from the last
// applied entry, or from a later settled time (settledtime.go). So a crash lengthens leases by the age of that time,
// and never shortens them. Between entries, the other members learn the time from the leader's health reports. It
// stands still while nothing can commit: see leaderClock.

// timekeeper is the state that lets an idle leader log the time rarely.
type timekeeper struct {
	*env
	shared *published
	trust  *TrustState
	loop   *loopInput

	reported atomic.Pointer[reportedTime] // nil before the first report of a leader
	settled  atomic.Pointer[settledTime]  // nil before the first one
	wanted   atomic.Bool                  // make an entry even if no proposal waits; see LogTime
	withheld atomic.Bool                  // the last call of KeepTime did not ask for an entry

	mu struct {
		sync.Mutex
		applied ident.Index
		lease   time.Duration // the shortest TTL of a lease at that index
	}
}

// reportedTime is the time in a leader's report, with what this member had applied when it arrived.
type reportedTime struct {
	applied ident.Position
	elapsed uint64
}

// validAt reports whether the time fits an applied state. The next leader may continue from an earlier time, so it fits
// only up to that leader's first entry, which is empty.
func (r *reportedTime) validAt(applied ident.Position) bool {
	return applied.Term == r.applied.Term || applied.Index == r.applied.Index+1
}

// ClusterTime returns the cluster time in nanoseconds. leading reports that this member leads and its tasks have begun.
// Then the result is the time that a new entry would carry. Otherwise it is that of the last applied entry or report.
func (n *Node) ClusterTime() (elapsed uint64, leading bool) { return n.time.clusterTime() }

// NextLeadership returns a channel that is closed when ClusterTime next begins to report that this member leads. To
// miss no election, call it before ClusterTime.
func (n *Node) NextLeadership() <-chan struct{} { return n.beganLeading.next() }

func (k *timekeeper) clusterTime() (elapsed uint64, leading bool) {
	applied := k.shared.applied.Load()
	if l := k.shared.leading.Load(); l != nil && l.ready && !k.trust.atLeast(Accused) {
		return max(applied.Elapsed, l.elapsed(k.now())), true
	}
	if r := k.reported.Load(); r != nil && r.validAt(applied.Position) {
		return max(applied.Elapsed, r.elapsed), false
	}
	return applied.Elapsed, false
}

// LogTime asks for the cluster time to be logged. If this member leads and its last entry is older
// than 250 ms, the loop makes an entry that carries only the time. LogTime does not wait.
func (n *Node) LogTime() { n.time.requestEntry() }

func (k *timekeeper) requestEntry() {
	if !k.wanted.Swap(true) {
		k.loop.signal()
	}
}

// KeepTime calls LogTime as rarely as leases and tokens allow. It must be called every 250 ms. The logged time is then
// less than half the TTL of any lease behind, and less than 1 % of that of any token; but 500 ms are always allowed.
func (n *Node) KeepTime() {
	withhold := n.mayWithholdTime()
	if n.time.withheld.Store(withhold); !withhold {
		n.LogTime()
	}
}

// mayWithholdTime reports whether the next entry with the time can wait for the next call.
func (n *Node) mayWithholdTime() bool {
	n.monitor.mu.Lock()
	shared := n.monitor.mu.health.SharesTime()
	n.monitor.mu.Unlock()
	lead, applied := n.leading.Load(), n.applied.Load()
	// An entry that is not applied yet may grant a shorter lease.
	if !shared || lead == nil || n.Status().Index > applied.Position.Index {
		return false
	}
	age := time.Duration(lead.elapsed(n.now()) - applied.Elapsed)
	if age < timeInterval { // so a busy leader never scans its leases
		return true
	}
	mu := &n.time.mu
	mu.Lock()
	defer mu.Unlock()
	if mu.applied != applied.Position.Index {
		mu.applied, mu.lease = applied.Position.Index, n.Leases().ShortestTTL()
	}
	// A token ends without an entry, so lost time could make an expired one valid again.
	interval := min(mu.lease/2, n.shortestTokenTTL()/100)
	// The intervals of a new leader grow gradually, so that leases expire even if every leader crashes soon.
	return age+2*timeInterval < min(interval, time.Duration(applied.Elapsed-lead.base))
}

// logTime proposes the time if LogTime has asked for it and this leader has made no entry lately.
func (l *loopState) logTime() error {
	if !l.time.wanted.Swap(false) || l.state.Role != raft.StateLeader || !l.pacer.mayLogTime(l.now()) {
		return nil
	}
	if err := l.proposeTime(); err != nil {
		return err
	}
	return l.dispatch()
}

// proposeTime proposes an entry without commands, if this member leads.
func (l *loopState) proposeTime() error {
	if _, leading := l.time.clusterTime(); !leading {
		return nil
	}
	l.pacer.lastEntry = l.now()
	entry := command.Entry{Elapsed: l.elapsed(), Wall: l.clock.Wall().UnixNano()}
	err := l.replica.Propose(command.AppendEntry(nil, &entry))
	if errors.Is(err, raft.ErrProposalDropped) {
		return nil
	}
	return err
}

// transfer hands leadership over. raft first gives the successor all entries, so it continues from the present time.
func (l *loopState) transfer(to ident.MemberID, cause event.Text) {
	l.reportHandover(to, cause)
	if l.time.withheld.Load() && l.pacer.mayLogTime(l.now()) {
		_ = l.proposeTime() // without the entry, the handover costs as much time as a crash
	}
	l.replica.Transfer(to)
}

// logTimeBeforeStop lets a sole voter continue from the present time at its next start.
func (n *Node) logTimeBeforeStop() {
	now, leading := n.ClusterTime()
	if !leading || !n.time.withheld.Load() {
		return
	}
	n.loop.run((*loopState).proposeTime)
	for until := n.now() + transferTimeout; n.applied.Load().Elapsed < now && n.now() < until; {
		_ = clock.Sleep(context.Background(), n.Clock, time.Millisecond)
	}
}
