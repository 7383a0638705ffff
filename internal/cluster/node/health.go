package node

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"holdfast/internal/cluster/health"
	"holdfast/internal/cluster/replica"
	"holdfast/internal/cluster/snapshot/transfer"
	"holdfast/internal/cluster/transport"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/metric"
	"holdfast/internal/lib/wakeup"
	"holdfast/internal/state/machine"
)

// monitor is the state of the goroutine that gives the member's facts to package health. It is not part of the loop,
// because a disk that stalls can stop the loop too. It reads nothing that waits for the disk.
type monitor struct {
	*env
	shared    *published
	replica   *replica.Replica
	transport Transport
	trust     *TrustState
	space     *Space
	snapshots *transfer.Receiver
	time      *timekeeper
	loop      *loopInput
	logs      *progressKeeper
	progress  func() (queued, written, steps uint64) // of the writer and the applier

	current   atomic.Pointer[publishedHealth]
	questions chan health.Handover // from the loop to askSuccessors
	wake      chan struct{}        // holds a token when the facts have changed and the others should know at once
	turn      chan struct{}        // holds a token during an assessment, so that reports leave in their order
	assessed  chan struct{}        // holds a token when the loop has made an assessment

	reported      healthEvents  // only run uses it
	lastHeartbeat time.Duration // when the loop last made an assessment; only the loop uses it

	audited atomic.Int64 // see Node.KeepNames

	withdraws, dispensable, needed, peersServe, stuck atomic.Bool // as health.Monitor has last decided

	mu struct {
		sync.Mutex
		health     *health.Monitor
		succession *health.Succession
		state      health.State  // of the last assessment
		peers      []health.Peer // of the last assessment
	}
}

// publishedHealth is a state with the channel that is closed when another state replaces it.
type publishedHealth struct {
	state   health.State
	changed chan struct{}
}

func (m *monitor) init() {
	m.questions = make(chan health.Handover, 1)
	m.wake, m.turn, m.assessed = make(chan struct{}, 1), make(chan struct{}, 1), make(chan struct{}, 1)
	m.current.Store(&publishedHealth{changed: make(chan struct{})})
	if m.settings.AuditLog != "" {
		m.audited.Store(1) // until the file is open, it may lack everything
	}
	m.mu.health = health.NewMonitor(m.self, m.settings.HeartbeatInterval, m.settings.ElectionTimeout)
	m.mu.succession = health.NewSuccession(m.mu.health, m.settings.ElectionTimeout, m.logger)
}

// Health returns the member's health, and a channel that is closed when it next changes. It costs one atomic load.
func (n *Node) Health() (state health.State, changed <-chan struct{}) {
	h := n.monitor.current.Load()
	return h.state, h.changed
}

// Verdict returns whether the member serves, and the channel of Health. A loss of trust shows in it at once.
func (n *Node) Verdict() (_ health.Verdict, changed <-chan struct{}) { return n.monitor.verdict() }

func (m *monitor) verdict() (_ health.Verdict, changed <-chan struct{}) {
	h := m.current.Load()
	v, trust := health.VerdictOf(h.state), m.trust.Level()
	v.PeersServe = m.peersServe.Load()
	return v.With(health.Stuck, m.stuck.Load()).With(health.Keyless, m.trust.keyless.Load()).
		With(health.Quarantined, trust != Trusted).With(health.Damaged, trust != Trusted && m.trust.damaged()).
		With(health.Diverged, trust == Diverged), h.changed
}

// FaultOf returns the fault that another member has just reported, or health.None.
func (p *Peers) FaultOf(id ident.MemberID) health.Fault {
	m := p.monitor
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.health.FaultOf(id)
}

// HasApplied is health.Monitor.HasApplied.
func (p *Peers) HasApplied(id ident.MemberID, index ident.Index) bool {
	m := p.monitor
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.health.HasApplied(id, index)
}

// sickness is health.Monitor.Sickness for any member, including this one. A CORRUPT alarm counts at once, although the
// member that it names may not have applied it yet.
func (m *monitor) sickness(id ident.MemberID) (reason string, faulty bool) {
	if id == m.self {
		v, _ := m.verdict()
		return v.Reason(), v.Fault != health.None
	}
	m.mu.Lock()
	reason, faulty = m.mu.health.Sickness(id)
	m.mu.Unlock()
	if !faulty && hasCorruptAlarm(m.replica, id) {
		reason = health.Verdict{}.With(health.Quarantined, true).Reason()
	}
	return reason, faulty
}

// keepsUp is health.Monitor.KeepsUp.
func (m *monitor) keepsUp(id ident.MemberID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.health.KeepsUp(id)
}

// Linked is health.Monitor.Linked.
func (p *Peers) Linked() bool {
	m := p.monitor
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.health.Linked()
}

// run assesses and publishes the health with every tick and every change of the leader, until the node stops.
func (m *monitor) run() {
	tick := m.settings.HeartbeatInterval
	timer := m.clock.NewTimer(0)
	defer timer.Stop()
	changed := m.shared.leaderChanged.next()
	for {
		select {
		case <-m.stop:
			return
		case <-m.assessed:
			timer.Reset(tick + tick/4) // the next heartbeat should come first, even if it is a little late
			m.publish()
			continue
		case <-changed:
			changed = m.shared.leaderChanged.next()
		case <-m.wake:
		case <-timer.C():
		}
		timer.Reset(tick)
		m.turn <- struct{}{}
		m.assess(nil)
		<-m.turn
		m.publish()
	}
}

// send passes the loop's messages to the transport. If they include a heartbeat or its answer, it assesses the health
// now instead of at the next tick. A report then needs no packet of its own, and the process wakes less often.
// It never waits for run, and leaves the logging to it, so the loop gets no new reason to wait.
func (m *monitor) send(ms []transport.Message) {
	// Linearizable reads cause many more heartbeats than ticks do.
	if slices.ContainsFunc(ms, isHeartbeat) && m.now()-m.lastHeartbeat >= m.settings.HeartbeatInterval*3/4 {
		select {
		case m.turn <- struct{}{}:
			m.lastHeartbeat = m.now()
			m.assess(ms)
			<-m.turn
			wakeup.Signal(m.assessed)
			return
		default:
		}
	}
	m.transport.Send(ms)
}

func isHeartbeat(m transport.Message) bool {
	return m.Raft.GetType() == raftpb.MsgHeartbeat || m.Raft.GetType() == raftpb.MsgHeartbeatResp
}

// assess recomputes this member's health. It sends ms, together with a health report for the peers if one is due.
// The caller has the turn.
func (m *monitor) assess(ms []transport.Message) {
	facts := m.facts()
	m.mu.Lock()
	m.mu.state, m.mu.peers = m.mu.health.Update(m.now(), facts), facts.Peers
	report, receivers := m.mu.health.Report()
	m.withdraws.Store(m.mu.health.Withdraws())
	m.dispensable.Store(m.mu.health.Dispensable())
	m.needed.Store(m.mu.health.Needed())
	m.peersServe.Store(m.mu.health.PeersServe())
	logStall, loopStall := m.mu.health.Stalls()
	m.stuck.Store(loopStall > stalledAfter && logStall <= stalledAfter)
	m.mu.Unlock()
	for _, id := range receivers {
		if _, met := m.transport.Hello(id); met {
			ms = append(ms, transport.Message{
				From: m.self, To: id, Kind: transport.KindHealth, Payload: report,
			})
		}
	}
	if len(ms) > 0 {
		m.transport.Send(ms)
	}
}

// publish shows the result of the last assessment to the API, and logs a change.
func (m *monitor) publish() {
	m.mu.Lock()
	state, peers, lost := m.mu.state, m.mu.peers, m.mu.health.Lost()
	m.mu.Unlock()
	m.reported.update(m.env, state, peers, lost)
	if old := m.current.Load(); old.state != state {
		m.current.Store(&publishedHealth{state, make(chan struct{})})
		close(old.changed)
		if state.Fault == health.None {
			m.logger.Info("this member is healthy again")
		} else {
			m.logger.Warn("this member is unhealthy: "+state.Reason(), zap.Stringer("fault", state.Fault),
				zap.Bool("clients-should-move", state.TurnsAway),
				zap.Bool("knows-of-majority", state.MajorityElsewhere), zap.Stringers("lost-links", lost))
		}
	}
}

// facts collects what the member's health is judged by: raft's state, the
// progress of the log and the loop, and the connections to the other members.
func (m *monitor) facts() health.Facts {
	s := m.shared.Status()
	f := health.Facts{
		Starting: !closed(m.shared.ready), Untrusted: m.trust.corrupt() || m.trust.damaged(),
		Ticked: time.Duration(m.shared.lastTick.Load()),
		Term:   s.Term, Leader: s.Leader, Commit: s.Index, Applied: s.Applied,
	}
	f.Queued, f.Written, f.Steps = m.progress()
	v := m.space.Verdict()
	f.Full, f.Spent, f.Ample, f.ExpiryRoom = v.DiskFull, v.Spent, v.Ample, v.ExpiryRoom
	f.CutShort, f.Footprint = m.space.cutShort.Load(), m.space.footprint(v)
	f.NoKeys, f.NoRoom = m.trust.keyless.Load(), m.snapshots.Shortage() != nil
	f.Offer, f.History, f.Claim = m.space.ownOffer(v), m.historyReport(v), m.logs.claim()
	f.Steps += m.shared.current.Load().DB.StallProgress()
	if lead := m.shared.leading.Load(); lead != nil && lead.term == s.Term {
		f.Time, f.Settled = lead.elapsed(m.now()), m.time.settledIn(s.Term)
	}
	a := m.shared.Arbiter()
	f.Arbiter = health.Arbitration{Alone: a.Alone, Able: a.Able(), OtherCurrent: a.On && !a.Set.Only(m.self)}
	f.ShortReports = m.shared.Applied().MachineVersion >= machine.ReportsVersion
	for _, member := range m.replica.Machine().Members() {
		if member.ID == m.self {
			f.Voter, f.Observer = !member.Learner, member.Observer
			continue
		}
		_, connected := m.transport.Active(member.ID)
		sent, arrived := m.transport.DataBytes(member.ID)
		f.Peers = append(f.Peers, health.Peer{ID: member.ID, Voter: !member.Learner, Observer: member.Observer,
			Connected: connected, Sent: sent, Arrived: arrived})
	}
	return f
}

// takeReports passes the health reports among ms to the monitor, and returns the other messages.
func (m *monitor) takeReports(ms []transport.Message) []transport.Message {
	isReport := func(message transport.Message) bool { return message.Kind == transport.KindHealth }
	if !slices.ContainsFunc(ms, isReport) {
		return ms
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, message := range ms {
		if !isReport(message) {
			continue
		}
		if err := m.mu.health.Receive(message.From, message.Payload); err != nil {
			m.logger.Warn("dropped a message from another member",
				zap.Stringer("member", message.From), zap.Error(err))
			continue
		}
		claim, whole := m.mu.health.ClaimOf(message.From)
		if m.logs.note(message.From, claim.Reached); whole {
			m.logs.hear(message.From, claim)
		}
		applied := m.shared.applied.Load().Position
		if elapsed := m.mu.health.LeaderTime(message.From, applied); elapsed != 0 {
			m.time.reported.Store(&reportedTime{applied, elapsed})
		}
		term := m.shared.Status().Term
		if elapsed := m.mu.health.SettledTime(message.From, term); elapsed != 0 {
			m.time.learn(settledTime{term, elapsed})
		}
	}
	return slices.DeleteFunc(slices.Clone(ms), isReport)
}

// stalledAfter is how long the loop may miss its ticks, or a write to the log may take, before the
// member counts as stuck. A machine that is only busy or slow takes less.
const stalledAfter = time.Minute

// Stalled returns an error if the member has been stuck for a minute. Either the disk does not respond, which a restart
// does not cure, or else its loop does not turn.
func (n *Node) Stalled() (disk bool, err error) {
	n.monitor.mu.Lock()
	log, loop := n.monitor.mu.health.Stalls()
	n.monitor.mu.Unlock()
	switch {
	case log > stalledAfter:
		return true, fmt.Errorf("the disk has not finished a write to the log for %v", log.Round(time.Second))
	case loop > stalledAfter:
		return false, fmt.Errorf("the member has made no progress for %v", loop.Round(time.Second))
	}
	return false, nil
}

// reportMetrics reports the health of the member and of its links.
func (m *monitor) reportMetrics(r metric.Report) {
	state, _ := m.verdict()
	for _, fault := range health.Faults {
		r.Gauge("holdfast_health_fault", "1 for the fault that keeps this member from serving requests that need a majority.",
			metric.Bool(fault == state.Fault), "fault", fault.String())
	}
	r.Gauge("holdfast_health_turns_clients_away", "1 while this member wants its clients to use other members.",
		metric.Bool(state.TurnsAway || state.Redirects()))
	m.mu.Lock()
	lost, lag := m.mu.health.Lost(), m.mu.health.Lag()
	m.mu.Unlock()
	r.Gauge("holdfast_old_copy", "1 while this member runs with an old copy of its directory, and has not caught up.",
		metric.Bool(m.shared.Status().Age != replica.Current))
	observer := m.shared.Status().Observer
	r.Gauge("holdfast_is_observer", "Whether this member is an observer: 1 or 0.", metric.Bool(observer))
	if !observer {
		lag = 0
	}
	r.Gauge("holdfast_observer_lag_seconds",
		"For how long this observer has not been known to have all that the leader has; 0 on other members.",
		lag.Seconds())
	for _, p := range m.facts().Peers {
		r.Gauge("holdfast_peer_link_lost", "1 for a peer that this member does not hear, or that does not hear this member.",
			metric.Bool(slices.Contains(lost, p.ID)), "To", p.ID.String())
	}
}
