package health

import (
	"cmp"
	"slices"
	"time"

	"holdfast/internal/cluster/admission"
	"holdfast/internal/cluster/quorum"
	"holdfast/internal/lib/ident"
)

// Facts are what a member knows about itself at one moment.
type Facts struct {
	Voter     bool
	Observer  bool
	Starting  bool // it does not serve clients yet
	Untrusted bool // its state may be wrong, so it may have stopped applying on purpose
	Full      bool // its disk is down to the reserve
	Spent     bool // it is Full, and has taken all the entries that it has room for
	CutShort  bool // it had no room for the last entries that it was offered while it caught up
	Ample     bool // its disk has so much room that the cluster can do without a member that is Full
	NoRoom    bool // it needs a snapshot, and has no room for it
	NoKeys    bool // it has given up its store for a snapshot

	ExpiryRoom int64 // see space.Verdict
	Footprint  int64 // the disk space of its store and of what is set aside for it; 0 if that is unknown

	Offer admission.Offer // is only passed on to the other members
	Claim quorum.Claim    // the same

	History History
	Arbiter Arbitration

	ShortReports bool // all members read reports of shortVersion

	Peers []Peer

	Term            ident.Term
	Leader          ident.MemberID // 0 when unknown
	Time            uint64         // the cluster time if this member leads, else 0
	Settled         uint64         // a cluster time at which it led in Term and had no uncommitted entry, or 0
	Commit, Applied ident.Index
	Queued, Written uint64        // appends that the log's writer has got, and those that it has finished
	Steps           uint64        // grows while the applier is within a long command, or waits for a store that writes its files
	Ticked          time.Duration // when the loop last ticked; 0 before the first tick
}

// Peer is another member.
type Peer struct {
	ID        ident.MemberID
	Voter     bool
	Observer  bool
	Connected bool // as the transport sees it; only for the events about links

	Sent, Arrived uint64 // bytes of entries and commands to it and from it; see transport.Transport.DataBytes
}

// Times, in units of Monitor.patience.
const (
	outagesLast      = 10 // how long it counts that a link did not work
	othersServeLasts = 2  // how long it counts that other members have served clients
	pausesLast       = 5  // how long a pause of the loop counts
	logOverdue       = 5  // a stall of the log is a fault after so long, even if no other member is better off
	maxAllowance     = 10 // the most that a stall may outlast that of a peer; also how long the peer's stall is remembered
)

// reportInterval does not depend on the election timeout, because the receiver may have a shorter one.
const reportInterval = 200 * time.Millisecond

// manyPauses is the number of recent pauses with which a member keeps missing its ticks.
const manyPauses = 3

// Monitor decides the State of one member. One goroutine at a time may use it.
type Monitor struct {
	self ident.MemberID
	tick time.Duration
	// patience is how long the member waits before it suspects a fault: the election timeout, but at least a second.
	// Healthy disks and schedulers pause for less than that, and a client needs as long to connect again.
	// Members with different timeouts all use the longest, so that they agree on when a link is lost. That of an
	// observer counts only for itself.
	patience, ownPatience time.Duration

	// now is the time for which the process has run (H2). All other times are on this clock, except those of pauses.
	now       time.Duration
	updated   time.Duration // the caller's time at the last Update
	resumedAt time.Duration // when the process last went on after a pause

	facts              Facts
	ledTerm            ident.Term    // the last term in which this member knew a leader
	peers              []*peer       // ordered by id
	all                quorum.Voters // as of the last Update; each but this member has a record in peers
	log, applier, loop stall
	steps              stall           // of the applier, where Facts.Steps count as progress
	pauses             []time.Duration // the ends of the last pauses of the loop, in the caller's time

	lag   lag
	state State
	found Fault // at the last Update, without hysteresis

	othersServeUntil time.Duration // other members count as serving until then
	unsureUntil      time.Duration // until then, the member may not have heard of the others' disks
	graceUntil       time.Duration // the links count as working until then

	reportAt time.Duration // when the next report is due
	reported Fault
	offered  bool // Offer.Open of the last report
}

// peer is what the Monitor knows about another member.
type peer struct {
	Peer
	report    report        // its last one; Version is 0 if there was none
	heardAt   time.Duration // when that arrived, or the peer became known
	downAt    time.Duration // when the link last did not work
	longStall time.Duration // its longest recent stall that was no fault

	data          stall         // of the bytes that it has sent to this member
	unsteadyUntil time.Duration // the link has failed repeatedly, which counts until then
	goal          ident.Index   // what this member had applied at caughtUpAt
	caughtUpAt    time.Duration // when the peer last reached its goal
}

// stall measures for how long pending work has made no progress.
type stall struct {
	done    uint64
	pending bool
	lasted  time.Duration
}

func (s *stall) observe(passed time.Duration, pending bool, done uint64) {
	lasted := time.Duration(0)
	if pending && s.pending && done == s.done {
		lasted = s.lasted + passed
	}
	*s = stall{done, pending, lasted}
}

// NewMonitor returns the Monitor of a healthy member. The caller must call Update at least once per tick.
func NewMonitor(self ident.MemberID, tick, electionTimeout time.Duration) *Monitor {
	patience := max(electionTimeout, time.Second)
	return &Monitor{self: self, tick: tick, patience: patience, ownPatience: patience, unsureUntil: 2 * patience}
}

// Receive records the health report of another member. It also remembers the peer's longest stall that was no fault,
// against which this member's own stalls are judged.
func (m *Monitor) Receive(from ident.MemberID, payload []byte) error {
	r, err := decodeReport(payload)
	if err != nil {
		return err
	}
	p := m.add(from) // it may have been added by a change that this member has not applied yet
	p.report, p.heardAt = r, m.now
	p.longStall = max(p.longStall, r.Waiting)
	if r.Fault != None {
		p.longStall = 0
	}
	if r.Applied >= p.goal {
		p.goal, p.caughtUpAt = m.facts.Applied, m.now
	}
	if r.Leader == from {
		m.lag.aim(r.Applied, m.updated)
	}
	return nil
}

// ClaimOf returns the claim in the report that Receive has just accepted from a member. Unless it is whole, it has only
// Reached.
func (m *Monitor) ClaimOf(id ident.MemberID) (_ quorum.Claim, whole bool) {
	r := &m.peer(id).report
	return r.claim, r.wholeClaim
}

// Update takes the facts at the monotonic time now, measures how long the log, the applier and the raft loop have
// stalled, and returns the member's health.
func (m *Monitor) Update(now time.Duration, f Facts) State {
	// A longer gap means that the process did not run. That time must not count against the disk or the peers.
	passed := min(now-m.updated, 2*m.tick)
	if m.now += passed; now-m.updated > m.patience/2 {
		m.resumedAt = m.now
	}
	m.updated = now
	if f.Leader != 0 && f.Term != m.ledTerm {
		if m.ledTerm = f.Term; m.state.Fault == CutOff && !m.state.MajorityElsewhere {
			m.graceUntil = m.now + m.patience // the majority is back, and raft has learned that before the reports show it
		}
	}
	if f.Starting {
		m.graceUntil = m.now + m.patience // a start can end before the reports show the links that it has waited for
	}
	// Record a long gap between two raft ticks as a pause, and forget old pauses.
	if m.facts.Ticked != 0 && f.Ticked-m.facts.Ticked > max(3*m.tick, m.patience/4) {
		m.pauses = append(m.pauses[max(0, len(m.pauses)-manyPauses+1):], now)
	}
	m.pauses = slices.DeleteFunc(m.pauses, func(at time.Duration) bool { return now-at > pausesLast*m.patience })
	m.facts = f
	m.log.observe(passed, f.Queued > f.Written, f.Written)
	m.applier.observe(passed, f.Commit > f.Applied && !f.Untrusted, uint64(f.Applied))
	m.steps.observe(passed, m.applier.pending, uint64(f.Applied)+f.Steps)
	m.loop.observe(passed, true, uint64(f.Ticked))
	m.updatePeers(passed)
	m.updateVoters()
	m.lag.observe(f, now)

	m.state = m.decide()
	return m.state
}

// decide returns the member's next State: its fault, whether it turns clients away, and whether a majority works
// elsewhere. It turns them away only if other members serve them, or if those that it does not hear could be a
// majority. It sets m.found to the fault that exists now; the State may keep one for longer.
func (m *Monitor) decide() State {
	stallFault, lasted := m.stalled()
	networkFault := m.linkFault()
	fault := cmp.Or(networkFault, stallFault, m.state.Fault)
	if networkFault != None || m.state.TurnsAway {
		lasted = maxWaiting // no need to prove a stall again
	}
	if fault != None && m.othersServe(fault, lasted) {
		m.othersServeUntil = m.now + othersServeLasts*m.patience
	} else if !m.state.MajorityElsewhere {
		m.othersServeUntil = 0
	}
	othersServing := m.now < m.othersServeUntil

	m.found = None
	switch {
	case networkFault != None:
		m.found, m.unsureUntil = networkFault, m.now+2*m.patience
		silent := func(p *peer) bool { return !m.reportedWithin(p, m.patience) }
		return State{networkFault, othersServing || m.othersSuffice(silent), othersServing}
	case m.facts.NoKeys:
		m.found = NoKeys
		return m.behind()
	case m.facts.Spent && m.roomElsewhere():
		m.found = DiskFull
		return State{DiskFull, true, true}
	case m.facts.Full && m.facts.CutShort && m.lags(): // it reports no fault, because its alarm must stay
		return State{DiskFull, true, true}
	case m.facts.NoRoom:
		m.found = NoRoom
		return m.behind()
	case stallFault != None && othersServing:
		m.found = stallFault
		return State{stallFault, true, true}
	// The fault is over, but clients stay away until this member has caught up.
	case m.state.TurnsAway && othersServing && m.state.MajorityElsewhere && m.lags():
		return State{m.state.Fault, true, true}
	case m.log.lasted >= logOverdue*m.patience:
		m.found = LogStalled
	case m.facts.Full && m.roomElsewhere():
		m.found = DiskFull
	}
	return State{Fault: m.found}
}

// behind returns the State of a member that cannot apply entries before a snapshot has arrived.
func (m *Monitor) behind() State {
	return State{m.found, m.voters(m.serves) > 0, m.othersSuffice(m.serves)}
}

// stalled returns which of the log, the raft loop and the applier has made no progress for m.patience, and for how
// long, or None. The log comes first, because a stalled log also stops the applier.
func (m *Monitor) stalled() (_ Fault, lasted time.Duration) {
	switch {
	case m.log.lasted >= m.patience:
		return LogStalled, m.log.lasted
	case m.loop.lasted >= m.patience:
		return LoopStalled, m.loop.lasted
	case m.steps.lasted >= m.patience:
		return ApplierStalled, m.applier.lasted
	}
	return None, 0
}

// waiting returns the longest of the current stalls.
func (m *Monitor) waiting() time.Duration { return max(m.log.lasted, m.applier.lasted, m.loop.lasted) }

// othersServe reports whether clients are better off at other members, given this member's fault and how long it has lasted.
func (m *Monitor) othersServe(fault Fault, lasted time.Duration) bool {
	better := func(p *peer) bool {
		// A peer that has stalled too shows that the work is long or the load high, so this member's stall must be much
		// longer than the peer's. If the applier is stalled, the peer must also have applied more: otherwise it may not
		// have come to the long command yet.
		return m.serves(p) && lasted >= p.longStall+min(3*p.longStall, maxAllowance*m.patience) &&
			(fault != ApplierStalled || p.report.Applied > m.facts.Applied || m.applier.lasted == 0)
	}
	if m.voters(better) == 0 {
		return false
	}
	// Without this member's log, the others need a majority of their own.
	return fault != LogStalled && fault != LoopStalled || m.othersSuffice(func(p *peer) bool {
		return better(p) || m.reportedWithin(p, m.patience/2) && p.report.Fault == ApplierStalled
	})
}

// serves reports whether a peer serves clients, or will after an election.
func (m *Monitor) serves(p *peer) bool {
	r := &p.report
	return m.reportedWithin(p, m.patience/2) && r.Accepts && r.Fault == None && r.Standing >= electing && r.Waiting < m.patience
}

// lags reports whether all members that serve have applied more than this one.
func (m *Monitor) lags() bool {
	return m.voters(func(p *peer) bool { return m.serves(p) && p.report.Applied <= m.facts.Applied }) == 0 && m.voters(m.serves) > 0
}

// Report returns this member's encoded health report and the peers to send it to. It returns nil unless the reporting
// interval has passed or the fault or Offer.Open has changed. The caller calls it after each Update.
func (m *Monitor) Report() (payload []byte, to []ident.MemberID) {
	unchanged := m.found == m.reported && m.facts.Offer.Open == m.offered
	if m.now < m.reportAt && unchanged || len(m.peers) == 0 {
		return nil, nil
	}
	m.reportAt, m.reported = m.now+reportInterval-m.tick/2, m.found
	f := &m.facts
	r := report{summary: summary{Fault: m.found, Standing: m.standing(m.works), Accepts: !f.Starting && !f.Untrusted && !m.state.TurnsAway,
		Pauses: uint8(len(m.pauses)), Term: f.Term, Leader: f.Leader, Applied: f.Applied, Waiting: m.waiting()}}
	r.offer, m.offered, r.expiryRoom = f.Offer, f.Offer.Open, f.ExpiryRoom
	r.extension, r.settled, r.footprint = extension{m.ownPatience, f.Ample, f.Time}, f.Settled, f.Footprint
	r.history, r.claim, r.arbiter = f.History, f.Claim, f.Arbiter
	if r.Version = fixedVersion; f.ShortReports {
		r.Version = shortVersion
	}
	// Only an old copy needs the whole claim, which would make the traffic of an idle cluster a quarter larger.
	r.wholeClaim = f.Claim.Unsure || slices.ContainsFunc(m.peers, func(p *peer) bool { return p.report.claim.Unsure })
	if m.Withdraws() && f.Leader == m.self {
		r.Leader = 0 // see Resigned
	}
	for _, p := range m.peers {
		r.links = append(r.links, link{p.ID, m.unheard(p), m.now - p.downAt})
		r.sent = append(r.sent, p.Sent)
		to = append(to, p.ID)
	}
	return r.encode(), to
}

// Stalls returns for how long the log and the loop have made no progress.
func (m *Monitor) Stalls() (log, loop time.Duration) { return m.log.lasted, m.loop.lasted }
