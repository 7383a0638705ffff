package search

import (
	"fmt"
	"math"
	"slices"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/invariant"
)

// This file has the true ancestry of the data. No member knows it, and the invariants judge the members by it.

// historyID names a history: the writes that one cluster has acknowledged since a bootstrap, a restore, a recovery or
// --force-new-cluster. 0 is none.
type historyID uint16

type cause uint8

const (
	byBootstrap cause = iota
	byRestore
	byForce
	byRecovery
)

// history says how a history began.
type history struct {
	cause  cause
	term   uint8
	parent historyID // for byForce and byRecovery

	// For byRecovery: the survivor's lineage, and the directories that the survivor of the first recovery knew.
	before  historyID
	origins [places]meetings
}

// begin returns the history that begins now at a host.
func (m *model) begin(w *world, h *host, why cause) historyID {
	w.clock++
	begun := history{cause: why, term: w.clock}
	if why >= byForce {
		begun.parent = h.history
	}
	if why == byRecovery {
		if begun.before, begun.origins = h.lineage, m.history(h.lineage).origins; h.lineage == 0 {
			begun.origins = h.met
			begun.origins[h.at].add(h.serial, h.number)
		}
	}
	return m.historyID(begun)
}

// historyID numbers a history. That of a recovery gets its lineage, as in wiring's completeRecovery.
func (m *model) historyID(h history) historyID {
	id := m.histories.idOf(h)
	invariant.Check(id <= math.MaxUint16, "the search has too many histories")
	if int(id) == len(m.lineages) {
		var known []uint64
		for _, one := range metIDs(h.origins) {
			known = append(known, uint64(one))
		}
		var lineage ident.Lineage
		if h.cause == byRecovery {
			lineage = m.lineages[h.before].Then(uint64(id), slices.Sorted(slices.Values(known)))
		}
		m.lineages = append(m.lineages, lineage)
	}
	return historyID(id)
}

// gather returns the history of a founder's new directory. A second one at the same place begins another history.
func (m *model) gather(w *world, g *gathering, p place, why cause) historyID {
	if g.history == 0 || g.had.has(p) {
		*g = gathering{history: m.begin(w, &w.hosts[p], why)}
	}
	g.had |= only(p)
	return g.history
}

// mustYield reports whether a member can tell that the history of newer has replaced its own. That has a limit, which
// the manual states: a directory from before the first recovery must be or have met one that the survivor knew.
// A running member counts only the meetings with members in its store.
func (m *model) mustYield(h, newer *host) bool {
	met := h.met
	if runs(h) {
		met = h.metInStore()
	}
	switch {
	case newer.lineage == 0 || h.cluster != newer.cluster:
		return false
	case h.lineage != 0:
		return m.replaces(newer.lineage, h.lineage)
	}
	met[h.at].add(h.serial, h.number)
	for p, origins := range m.history(newer.lineage).origins {
		if met[p].overlap(origins) {
			return h.index == 0 || m.replaces(newer.lineage, h.history)
		}
	}
	return false
}

func (m *model) history(id historyID) *history { return &m.histories.values[id] }

// line returns the history that --force-new-cluster has continued. The members cannot tell the two apart, because the
// flag leaves no mark in the lineage.
func (m *model) line(id historyID) historyID {
	for m.history(id).cause == byForce {
		id = m.history(id).parent
	}
	return id
}

// replaces reports whether one or more recoveries have made the history of newer from that of older.
func (m *model) replaces(newer, older historyID) bool {
	for id := m.line(newer); older != 0 && m.history(id).cause == byRecovery; {
		if id = m.line(m.history(id).parent); id == m.line(older) {
			return true
		}
	}
	return false
}

// historyOf returns the history that a directory belongs to. A newcomer belongs to a recovered one before it has data.
func historyOf(h *host) historyID {
	if h.index == 0 || h.plan.begun {
		return h.lineage
	}
	return h.history
}

func (m *model) nameOf(id historyID) string {
	h := m.history(id)
	return fmt.Sprintf("%s %d", []string{"bootstrap", "restore", "forced cluster", "recovery"}[h.cause], h.term)
}
