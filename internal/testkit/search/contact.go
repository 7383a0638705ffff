package search

import (
	"context"
	"errors"

	"holdfast/internal/cluster/survey"
	"holdfast/internal/cluster/transport"
	"holdfast/internal/lib/ident"
)

// This file has the steps of a running member. It calls transport.Greet, survey.AskRival and survey.OtherClusters, and
// carries out what they say, as the transport and the daemon do.

// mayConnect reports whether two members run, can reach each other, and have no connection yet.
func (w *world) mayConnect(p, q place) bool {
	reachable := w.hosts[p].phase == running && w.hosts[q].phase == running && w.cutOff&(only(p)|only(q)) == 0
	return p != q && reachable && !w.links[p].has(q)
}

// contact is a running member's attempt to reach another place: a hello if it has a member there, or else a survey.
func (m *model) contact(w *world, p, q place) {
	if w.hosts[p].member[q] != 0 {
		m.greet(w, p, q)
		return
	}
	found := m.poll(w, p, q)
	if m.stopIfReplaced(w, p, found); found.dropped && runs(&w.hosts[p]) {
		if w.hosts[p].hasWrites() {
			m.fail("D1: a member with writes takes itself for a newcomer that its cluster has dropped")
		}
		w.stop(p)
	}
}

// outcome is a transport.Outcome in the terms of the model.
type outcome struct{ records, surveys, removed, dataLost bool }

func outcomeOf(o transport.Outcome) outcome {
	return outcome{records: o.Records, surveys: o.Survey,
		removed: errors.Is(o.Stop, transport.ErrRemoved), dataLost: errors.Is(o.Stop, transport.ErrDataLost)}
}

// pair has the ids of two hosts.
type pair [2]uint32

func (m *model) greet(w *world, p, q place) {
	caller, callee := w.hosts[p], w.hosts[q]
	outcomes := m.greetings.get(pair{m.hosts.idOf(caller), m.hosts.idOf(callee)}, func() [2]outcome {
		to := ident.MemberID(memberID(q, caller.member[q]))
		atCaller, atCallee := transport.Greet(m.party(&caller, &callee), m.party(&callee, &caller), to)
		return [2]outcome{outcomeOf(atCaller), outcomeOf(atCallee)}
	})
	if outcomes[0].records && outcomes[1].records {
		w.links[p] |= only(q)
		w.links[q] |= only(p)
		m.ends = m.ends || m.takesForOriginal(&caller, &callee) || m.takesForOriginal(&callee, &caller)
	}
	m.conclude(w, q, p, outcomes[1])
	m.conclude(w, p, q, outcomes[0])
}

// conclude carries out the outcome of a hello with q at p.
func (m *model) conclude(w *world, p, q place, o outcome) {
	h, peer := &w.hosts[p], &w.hosts[q]
	if o.records {
		h.met[q].add(peer.serial, peer.number)
	}
	stops := o.removed || o.dataLost
	if o.surveys {
		rival := m.askRival(w, p, q)
		m.stopIfReplaced(w, p, rival)
		stops = stops && rival.yields
	}
	if stops && runs(h) {
		m.checkStop(w, h, peer, o.dataLost)
		h.disowned = o.dataLost
		if w.stop(p); m.EtcdFlags && o.removed {
			h.phase = retired
		}
	}
}

// finding is what a running member learns from the survey of another place.
type finding struct {
	broken     string // the invariant that it breaks
	replacedBy historyID
	dropped    bool // it has no data, and no leader has it as a member
	yields     bool // it believes the peer's claim
	reports    bool // it reports another cluster there
}

// rivalQuestion is a question about one peer.
type rivalQuestion struct {
	question
	peer place
}

// polled stands for the peer in a question of poll.
const polled = places

// askRival is Member.askRival.
func (m *model) askRival(w *world, p, q place) finding {
	v := view{reached: only(q)}
	if w.hosts[p].wasRestored { // no other member asks on, and fewer answers make fewer questions
		v.reached = everybody &^ w.cutOff
	}
	own, reports := m.reportOf(&w.hosts[p], &leadership{}), m.ask(w, p, v)
	return m.findings.get(rivalQuestion{question{uint32(own), reports}, q}, func() finding {
		status := m.status(own)
		rival, yields := survey.AskRival(context.Background(), m.networkOf(reports), status, q.urls())
		by, _ := status.ReplacedIn([]survey.Answer{rival})
		found := finding{replacedBy: historyID(by.Last()), yields: yields}
		found.broken = m.judgeReplacement(&w.hosts[p], found.replacedBy, []*host{&w.hosts[q]})
		return found
	})
}

// poll is Member.watchForOtherClusters.
func (m *model) poll(w *world, p, q place) finding {
	h, l, v := &w.hosts[p], w.elect(everybody), view{reached: only(q)}
	if h.index == 0 { // a newcomer compares the answers; any other member judges each alone
		v.reached = everybody &^ w.cutOff
	}
	own, reports := m.reportOf(h, &l), m.ask(w, p, v)
	return m.findings.get(rivalQuestion{question{uint32(own), reports}, polled}, func() finding {
		status, settings := m.status(own), m.settings(h)
		settings.Peers = (v.reached & m.places()).urls()
		others, dropped := survey.OtherClusters(context.Background(), m.networkOf(reports), status, settings)
		by, _ := status.ReplacedIn(others)
		found := finding{replacedBy: historyID(by.Last()), reports: len(others) > 0, dropped: dropped}
		found.broken = m.judgeReplacement(h, found.replacedBy, m.answering(reports, runs))
		return found
	})
}

// stopIfReplaced is Member.stopIfReplaced.
func (m *model) stopIfReplaced(w *world, p place, found finding) {
	if m.fail(found.broken); found.replacedBy != 0 {
		w.hosts[p].replacedBy = found.replacedBy
		w.stop(p)
		// Its next start waits. To the others a stopped member is like a waiting one that they do not reach, so the
		// search needs only the second state.
		m.round(w, p, view{}, false)
	}
}
