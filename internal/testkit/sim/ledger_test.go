package sim

import (
	"fmt"
	"slices"
	"time"

	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/datadir"
	"holdfast/internal/testkit/sim/check"
)

// The checkers of package check assume one history. Stories with a recovery are judged by a ledger instead:
//
//	S1  A recovery happens exactly once: it adds one id to the lineage, and raises the revision to the planned one.
//	S2  Only writes that had not reached the survivor are missing, and no later write of the old history appears.
//	S3  No revision is used twice.
//	S4  The old history never stops or readmits the recovered one, and a member that knows of it never serves again.
//	S5  All members return: the confirmed survivors as voters, and the others as observers with their old files.

// ledger has all writes of a story. Each has its own key.
type ledger struct {
	writes []write
	// recoveries are those that have made the history that is to last, in order.
	recoveries []recovery
	// abandoned is the id of a recovery that the operator has given up. It knew nothing of the other, so both have
	// used the same revisions.
	abandoned uint64
}

type write struct {
	op      *check.Operation
	lineage ident.Lineage // of the member that was asked
}

// revision returns 0 unless the write was acknowledged.
func (w write) revision() ident.Revision {
	if w.op.Outcome != check.Done || w.op.Put.Result == nil {
		return 0
	}
	return w.op.Put.Result.Revision
}

type recovery struct {
	at      *host
	member  ident.MemberID
	stopped time.Duration  // when the survivor was stopped for the command
	reached ident.Revision // what it had applied by then
	plan    datadir.RecoveryPlan
	voters  []*host
}

func lineageOf(l *life) ident.Lineage { return l.contacts.Load().id.Lineage }

// write begins a write at a host that serves.
func (s *siteStory) write(h *host) (told *bool, op *check.Operation) {
	told, op = s.begin(h, put(fmt.Sprint("k", len(s.ops)), "v"))
	s.writes = append(s.writes, write{op, lineageOf(h.life)})
	return told, op
}

// keepWriting writes at random members of all histories, until s.quiet is set.
func (s *siteStory) keepWriting() {
	source := s.source("writer")
	source.after(source.between(time.Millisecond, 400*time.Millisecond), nil, "writes", func() {
		if h := s.listed[source.draw(int64(len(s.listed)))]; h.life.serves() && !s.quiet {
			s.write(h)
		}
		s.keepWriting()
	})
}

// mustWrite repeats a write at a host until one is acknowledged.
func (s *siteStory) mustWrite(h *host, within time.Duration) {
	var told *bool
	var op *check.Operation
	var asked time.Duration
	s.waitFor(h.name+" acknowledges a write", within, func() bool {
		if told != nil && *told && op.Outcome == check.Done {
			return true
		}
		if h.life.serves() && (told == nil || *told && s.now()-asked > 100*time.Millisecond) {
			told, op = s.write(h)
			asked = s.now()
		}
		return false
	})
}

// checkLedger checks S1 to S3 by a linearizable read at each of the hosts.
func (s *siteStory) checkLedger(hosts ...*host) {
	for _, h := range hosts {
		var read *check.Operation
		for range 20 {
			if read = s.do(h, check.Operation{Range: &check.Range{Key: "k", End: "l"}}); read.Outcome == check.Done {
				break
			}
			s.Sleep(500 * time.Millisecond)
		}
		if read.Outcome != check.Done {
			s.fatal("%s answers no read: %s", h.name, read.Error)
		}
		s.checkOnce(h, read.Range.Result)
		s.checkWrites(h, read)
	}
	used := map[ident.Revision]string{}
	for _, w := range s.writes {
		if revision := w.revision(); revision != 0 && !s.isAbandoned(w) {
			if other, twice := used[revision]; twice {
				s.fatal("S3: revision %d was given to %s and to %s", revision, other, w.op.Put.Key)
			}
			used[revision] = w.op.Put.Key
		}
	}
}

func (l *ledger) isAbandoned(w write) bool {
	return l.abandoned != 0 && w.lineage.Last() == l.abandoned
}

func (s *siteStory) checkOnce(h *host, state *check.RangeResult) {
	if lineage := lineageOf(h.life); len(lineage.Recoveries) != len(s.recoveries) {
		s.fatal("S1: after %d recoveries, %s has the lineage %x", len(s.recoveries), h.name, lineage.Recoveries)
	}
	last := s.recoveries[len(s.recoveries)-1]
	earlier := func(kv check.KV) bool { return kv.ModRevision <= last.plan.To }
	later := ident.Revision(len(slices.DeleteFunc(slices.Clone(state.KVs), earlier)))
	if compacted := h.seen.applied.Compacted; state.Revision != last.plan.To+later || compacted != last.plan.To {
		s.fatal("S1: %s has revision %d and is compacted at %d, %d writes after the planned revision %d",
			h.name, state.Revision, compacted, later, last.plan.To)
	}
	if last.at.id != last.member {
		s.fatal("S4: the survivor %s has become another member", last.at.name)
	}
}

func (s *siteStory) checkWrites(h *host, read *check.Operation) {
	stored := map[string]ident.Revision{}
	for _, kv := range read.Range.Result.KVs {
		stored[kv.Key] = kv.ModRevision
	}
	for _, w := range s.writes {
		// The read need not have a write that was acknowledged after it began.
		acknowledged := w.revision() != 0 && w.op.Return.Step < read.Call.Step
		kept, lost := acknowledged, false
		if n := len(w.lineage.Recoveries); s.isAbandoned(w) {
			kept, lost = false, true
		} else if n < len(s.recoveries) {
			next := s.recoveries[n]
			kept, lost = kept && w.revision() <= next.reached, w.op.Call.At > next.stopped
		}
		switch key := w.op.Put.Key; {
		case kept && stored[key] != w.revision():
			s.fatal("S2: %s was written at revision %d, and %s has it at %d", key, w.revision(), h.name, stored[key])
		case lost && stored[key] != 0:
			s.fatal("S2: %s has %s, which was written in a replaced history", h.name, key)
		case acknowledged && stored[key] == 0 && h == s.listed[0]:
			s.count("acknowledged writes that a recovery has lost")
		}
	}
}
