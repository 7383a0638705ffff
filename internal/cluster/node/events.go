package node

import (
	"maps"
	"slices"
	"time"

	"holdfast/internal/cluster/health"
	"holdfast/internal/lib/event"
	"holdfast/internal/lib/ident"
)

// This file turns changes of leadership and health into events for Config.Events. No decision depends on it.

// electionEvents remembers why the next election takes place. The loop owns it.
type electionEvents struct {
	leader ident.MemberID // the last one that was reported
	term   ident.Term

	cause       event.Text
	explainedAt time.Duration
}

// explain notes why this member begins an election.
func (e *electionEvents) explain(l *loopState, format string, leader ident.MemberID) {
	e.cause, e.explainedAt = event.Textf(format, leader), l.now()
}

// report reports the current leader, once in each term. Only the winner knows why it has campaigned.
func (e *electionEvents) report(l *loopState) {
	leader, term := l.state.Leader, l.state.Term
	if leader == 0 || term == e.term {
		return
	}
	out := event.Event{Subject: event.Election(leader, term), Peer: e.leader}
	if leader == l.self {
		out.Kind, out.What, out.Cause = event.Elected, event.Textf("%v became leader", leader), e.reason(l.env)
	} else {
		out.Kind, out.What = event.LeaderSeen, event.Textf("%v learned that %v is leader", l.self, leader)
	}
	l.events.Send(out)
	*e = electionEvents{leader: leader, term: term}
}

// reason returns why this member has become leader.
func (e *electionEvents) reason(n *env) event.Text {
	// An older explanation belongs to an election that came to nothing.
	explained := e.cause.Format != "" && n.now()-e.explainedAt < 3*n.settings.ElectionTimeout
	switch {
	case explained:
		return e.cause
	case e.leader == 0:
		return event.Textf("it found no leader after its start")
	case e.leader == n.self:
		return event.Textf("it had lost its majority and found it again")
	}
	return event.Textf("the heartbeats of %v had stopped", e.leader)
}

// reportHandover reports that this leader asks another member to take over. That member would lead in the next term.
func (l *loopState) reportHandover(to ident.MemberID, cause event.Text) {
	l.events.Send(event.Event{
		Kind:    event.Handover,
		Subject: event.Election(to, l.state.Term+1),
		What:    event.Textf("%v asked %v to take over as leader", l.self, to),
		Cause:   cause,
	})
}

// healthEvents remembers what was last reported about the member's health and links.
type healthEvents struct {
	fault health.Fault
	since time.Duration // of the unhealthy period
	// works has the links that have worked at some time. So a peer that starts a little later is not reported as lost.
	works map[ident.MemberID]bool
}

// update reports what has changed since its last call.
func (h *healthEvents) update(n *env, state health.State, peers []health.Peer, lost []ident.MemberID) {
	h.updateLinks(n, peers, lost)
	if state.Fault == h.fault {
		return
	}
	before := h.fault
	if h.fault = state.Fault; before == health.None {
		h.since = n.now()
	}
	if h.fault == health.None {
		lasted := (n.now() - h.since).Round(100 * time.Millisecond)
		n.events.Report(event.Healthy, "%v was healthy again after %v", n.self, lasted)
		return
	}
	// One stalled disk causes several faults in turn, of which the first says the most.
	if before == health.None || before.OfLinks() != h.fault.OfLinks() {
		n.events.Report(event.Unhealthy, "%v became unhealthy: %s", n.self, state.Reason())
	}
}

func (h *healthEvents) updateLinks(n *env, peers []health.Peer, lost []ident.MemberID) {
	if h.works == nil {
		h.works = map[ident.MemberID]bool{}
	}
	report := func(kind event.Kind, format string, peer ident.MemberID) {
		n.events.Send(event.Event{Kind: kind, Peer: peer, What: event.Textf(format, n.self, peer)})
	}
	for _, p := range peers {
		worked, known := h.works[p.ID]
		isLost := slices.Contains(lost, p.ID)
		switch {
		case worked && isLost:
			h.works[p.ID] = false
			report(event.LinkLost, "%v lost its link to %v", p.ID)
		case !worked && !isLost && p.Connected:
			h.works[p.ID] = true
			if known {
				report(event.LinkRestored, "%v had a link to %v again", p.ID)
			}
		}
	}
	maps.DeleteFunc(h.works, func(id ident.MemberID, _ bool) bool {
		return !slices.ContainsFunc(peers, func(p health.Peer) bool { return p.ID == id })
	})
}
