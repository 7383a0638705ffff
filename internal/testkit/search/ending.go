package search

import (
	"slices"

	"holdfast/internal/cluster/survey"
)

// This file judges the states in which a run ends: all faults are over, and no step changes anything.

// namesWayOut reports whether a verdict has a cause, to which the daemon attaches remedies.
func namesWayOut(v survey.Verdict) bool { return v.Cause != nil }

// checkEnding has E1 and E2.
func (m *model) checkEnding(w *world) {
	l := w.elect(everybody)
	switch {
	case l.leaders.size() == 1 && l.led() == m.places():
	case m.mustHeal(w):
		m.fail("E1: the members do not become one cluster, although one history prevails and has its quorum")
	case !m.hasFinding(w, &l):
		m.fail("E2: the members do not become one cluster, and no finding names the way out")
	}
}

// mustHeal reports whether no decision is left to the operator. That is so if nobody has had data, or if one history
// still has the directories of a quorum, and every other directory is empty, of that history, or replaced by it.
// Only a list lets a member join by itself.
func (m *model) mustHeal(w *world) bool {
	var all []*host
	for p := range m.places().all() {
		all = append(all, &w.hosts[p])
	}
	if w.where(func(h *host) bool { return h.disowned || h.phase == retired }) != 0 { // checkStop has judged that
		return false
	}
	if w.where((*host).isEmpty) == everybody {
		return !m.EtcdFlags
	}
	return slices.ContainsFunc(all, func(h *host) bool {
		yields := func(o *host) bool {
			disputes := func(other *host) bool { return sharesHistory(h, other) && other.knowsAnother(o) }
			if h.has(o) && slices.ContainsFunc(all, disputes) {
				return false
			}
			if m.EtcdFlags {
				return !o.isEmpty() && sharesHistory(h, o)
			}
			if o.replacedBy != 0 { // it waits for that recovery, unless the operator removes the file REPLACED
				return o.replacedBy == h.lineage || m.replaces(h.lineage, o.replacedBy)
			}
			return o.index == 0 && o.lineage == 0 || sharesHistory(h, o) || m.mustYield(o, h)
		}
		prevails := !slices.ContainsFunc(all, func(o *host) bool { return !yields(o) })
		intact := slices.DeleteFunc(slices.Clone(all), func(o *host) bool {
			// A member that has learned of its removal waits until its next start, even if the remover is gone.
			return o.replacedBy != 0 || o.refusal && o.isAlone() || o.phase == waiting
		})
		return h.index != 0 && prevails && canElect(intact, h)
	})
}

// hasFinding reports whether the operator is told what to do. If two clusters serve, one must report the other.
func (m *model) hasFinding(w *world, l *leadership) bool {
	if l.leaders.size() > 1 {
		return m.reportsOtherCluster(w, l.led()) || m.hidesSecondCluster(w, l)
	}
	for p := range (m.places() &^ l.led()).all() {
		// "holdfast status" reports a running member without a leader, and judgePlan checks that it can be recovered.
		// A member that is disowned or retired has said why.
		h := &w.hosts[p]
		if !h.starts() || m.decide(h, m.ask(w, p, fullView)).namesWayOut {
			return true
		}
	}
	return false
}

// hidesSecondCluster reports whether two clusters may go unreported, by a limit that the manual states. Without a list,
// a member asks hardly any peer but its own. And a forced member accepts those that the old cluster has admitted since.
func (m *model) hidesSecondCluster(w *world, l *leadership) bool {
	for p := range l.leaders.all() {
		isForced := m.history(w.hosts[p].history).cause == byForce
		if isForced && w.links[p]&l.led()&^l.followers[p] != 0 {
			return true
		}
	}
	return m.EtcdFlags
}

// reportsOtherCluster reports whether one of these members raises the alert about another one. The transport raises it
// for a member that it cannot connect to, and survey.OtherClusters for any other peer URL.
func (m *model) reportsOtherCluster(w *world, among set) bool {
	for p := range among.all() {
		for q := range (among &^ w.links[p] &^ only(p)).all() {
			if w.hosts[p].member[q] != 0 || m.poll(w, p, q).reports {
				return true
			}
		}
	}
	return false
}
