package health

import "holdfast/internal/lib/ident"

// A Condition is a reason why a member serves less than it should, or Healthy. A later one is graver.
type Condition uint8

const (
	Healthy     Condition = iota
	Slow                  // it has a Fault of its own, and keeps its clients
	NoMajority            // it has a Fault of its links, and knows that no other member is better off
	Stalled               // it has a Fault of its own, and other members serve
	Unlinked              // it has a Fault of its links, and other members may serve
	Stuck                 // its Raft loop has not turned for a minute, although its disk works
	Outdated              // a migration has moved the keys to another cluster
	Keyless               // it has given up its store to make room for a snapshot
	Quarantined           // its data is damaged, or differs from the majority's
	Damaged               // it is Quarantined, and discards the entries that it gets
	Diverged              // it has committed writes that the leader lacks
)

// An Effect is a way in which a Condition changes what the member answers.
type Effect uint16

const (
	// MovesClients sends the calls and streams that need a majority to other members, and ends gRPC's SERVING.
	MovesClients Effect = 1 << iota
	// RefusesCurrent refuses linearizable reads, watches and backups, and ends gRPC's SERVING.
	RefusesCurrent
	// RefusesData refuses all reads and writes, ends streams and gRPC's SERVING, and fails /readyz and /health.
	RefusesData
	// RefusesQuorumCalls refuses the other calls that need a majority, such as the list of members. They would hang,
	// because the member applies nothing.
	RefusesQuorumCalls
	// FailsQuorumProbes fails the linearizable read of /readyz and /health at once, because it would hang.
	FailsQuorumProbes
	// FailsLocalProbes does the same for their serializable read.
	FailsLocalProbes
	// PassesLivez passes /livez without a read, because a restart does not cure a slow disk.
	PassesLivez
	// FailsLivez asks for a restart. It overrides PassesLivez.
	FailsLivez
)

// effects is the only place that says what a condition means for the answers. ARCHITECTURE.md shows it.
var effects = [...]Effect{
	Slow:        PassesLivez,
	NoMajority:  FailsQuorumProbes,
	Stalled:     MovesClients | FailsQuorumProbes | FailsLocalProbes | PassesLivez,
	Unlinked:    MovesClients | FailsQuorumProbes,
	Stuck:       FailsLivez,
	Outdated:    RefusesCurrent,
	Keyless:     RefusesData | RefusesQuorumCalls | FailsQuorumProbes | FailsLocalProbes | PassesLivez,
	Quarantined: RefusesData,
	Damaged:     RefusesData | RefusesQuorumCalls,
	Diverged:    RefusesData | RefusesQuorumCalls,
}

// Verdict says whether a member serves. Clients, probes, the service manager and the record all get their answers from
// it. A member can have several conditions, and then has the effects of all. The zero value is a healthy member.
type Verdict struct {
	State
	PeersServe   bool // another voter serves clients, as far as this member knows
	KeepsClients bool // the operator has turned MovesClients off

	conditions uint16 // a bit for each Condition
	effects    Effect
}

// VerdictOf returns the verdict on a member of which nothing but its State is known.
func VerdictOf(s State) Verdict {
	own, links := s.Fault != None && !s.Fault.OfLinks(), s.Fault.OfLinks()
	return Verdict{State: s}.
		With(Slow, own && !s.TurnsAway).With(Stalled, own && s.TurnsAway).
		With(NoMajority, links && !s.TurnsAway).With(Unlinked, links && s.TurnsAway)
}

// With adds a condition if it holds.
func (v Verdict) With(c Condition, holds bool) Verdict {
	if holds {
		v.conditions |= 1 << c
		v.effects |= effects[c]
	}
	return v
}

// Condition returns the gravest condition.
func (v Verdict) Condition() Condition {
	c := Diverged
	for c > Healthy && v.conditions&(1<<c) == 0 {
		c--
	}
	return c
}

// Has reports whether any of these effects applies.
func (v Verdict) Has(wanted Effect) bool {
	if v.KeepsClients {
		wanted &^= MovesClients
	}
	return v.effects&wanted != 0
}

// Corrupt reports whether the member refuses its data because that is wrong, and not because it has none.
func (v Verdict) Corrupt() bool { return v.Condition() >= Quarantined }

// Serving is the answer of gRPC's health service.
func (v Verdict) Serving() bool { return !v.Has(MovesClients | RefusesCurrent | RefusesData) }

// Redirects reports whether the calls that the member refuses for its data should first be sent to other members (H1).
func (v Verdict) Redirects() bool {
	return v.Has(RefusesData) && (v.PeersServe || v.TurnsAway) && !v.KeepsClients
}

// LeftBehind reports whether the member sends its clients to a majority that goes on without it.
func (v Verdict) LeftBehind() bool { return v.Has(MovesClients) && v.MajorityElsewhere }

// Reason describes the gravest condition for operators. It is "" for a healthy member.
func (v Verdict) Reason() string {
	switch v.Condition() {
	case Diverged:
		return "it has writes that the leader lacks"
	case Quarantined, Damaged:
		return "its data is damaged"
	case Keyless:
		return State{Fault: NoKeys}.Reason()
	case Outdated:
		return "its keys are out of date"
	case Stuck:
		return "it has made no progress for over a minute"
	default:
		return v.State.Reason()
	}
}

// Sickness returns what the reports of another member say against its health, or "". faulty says that commits cannot
// rely on it either. A member that has never reported has no known sickness.
func (m *Monitor) Sickness(id ident.MemberID) (reason string, faulty bool) {
	switch p := m.peer(id); {
	case p == nil || p.report.Version == 0:
		return "", false
	case !m.reportedWithin(p, m.patience):
		return "it does not answer", true
	case p.report.Fault != None:
		return State{Fault: p.report.Fault}.Reason(), true
	case !p.report.Accepts:
		return "it serves no clients, because it is starting, catching up or in quarantine", false
	}
	return "", false
}

// PeersServe reports whether another voter serves clients. A voter counts until its first report is due.
func (m *Monitor) PeersServe() bool {
	return m.voters(func(p *peer) bool {
		return m.serves(p) || p.report.Version == 0 && m.now < m.unsureUntil
	}) > 0
}
