package integrity

import (
	"slices"
	"sync"

	"go.uber.org/zap"

	"holdfast/internal/cluster/integrity/digest"
	"holdfast/internal/cluster/node"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/metric"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// quarantine holds the reasons why the member's state is not trusted.
type quarantine struct {
	deciding sync.Mutex // serialises updateTrust; taken before mu
	mu       struct {
		sync.Mutex
		cause    string // why the member is in quarantine; "" if it is not
		doubtful bool   // the members' states differ, and no majority agrees
		alarmed  bool   // a CORRUPT alarm is raised against this member
		everyone bool   // a CORRUPT alarm is raised against member 0, which means all
		cleared  bool   // a repair has ended the quarantine, so the alarm must be cleared
	}
}

// beginQuarantine sets the trust level at the start, from the quarantine of an earlier run and the stored alarms.
func (g *Guard) beginQuarantine() {
	q := &g.quarantine
	if g.QuarantineFile.Cause != "" {
		q.mu.cause = g.QuarantineFile.Cause
		g.node.Trust.SetDiscarding(g.QuarantineFile.Damaged)
		g.Logger.Error("this member is in quarantine: it refuses reads and writes; "+askStatus,
			zap.String("cause", g.QuarantineFile.Cause))
	}
	g.readAlarms(g.node.Replica.Machine().Alarms())
	g.updateTrust()
}

// updateTrust sets the node's trust level from the gravest reason to distrust its state: a quarantine, a CORRUPT alarm
// against it, or doubt about all members. At any level but Trusted the member refuses reads and writes.
func (g *Guard) updateTrust() {
	q := &g.quarantine
	q.deciding.Lock()
	defer q.deciding.Unlock()
	q.mu.Lock()
	standing := node.Trusted
	switch {
	case q.mu.cause != "":
		standing = node.Wrong
	case q.mu.alarmed:
		standing = node.Accused
	case q.mu.doubtful || q.mu.everyone:
		standing = node.Doubted
	}
	q.mu.Unlock()
	quarantined := standing != node.Trusted
	if g.Divergence() != "" {
		standing, quarantined = node.Diverged, false // the advice for a quarantine is a repair
	}
	g.node.Trust.Set(standing) // without q.mu: it answers callers, which may call Quarantine
	g.Metrics.quarantined.Set(metric.Bool(quarantined))
}

// Quarantine returns why the member refuses reads and writes, or "" if it does not.
func (g *Guard) Quarantine() string {
	q := &g.quarantine
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case g.Divergence() != "":
		return g.Divergence()
	case q.mu.cause != "":
		return q.mu.cause
	case q.mu.alarmed:
		return "the alarm CORRUPT stands against this member"
	case q.mu.everyone:
		return "the alarm CORRUPT stands against all members"
	case q.mu.doubtful:
		return "the members' states differ, and no majority agrees"
	}
	return ""
}

// repairable reports whether there is something to repair: the member is in quarantine or has a
// CORRUPT alarm, or no majority agrees. In the last case the repair takes the leader's state.
func (g *Guard) repairable() bool {
	q := &g.quarantine
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.mu.cause != "" || q.mu.alarmed || q.mu.doubtful
}

// singledOut reports whether this member's state is the wrong one: it is in quarantine, or has a CORRUPT alarm while a
// majority agrees.
func (g *Guard) singledOut() bool {
	q := &g.quarantine
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.mu.cause != "" || q.mu.alarmed && !q.mu.doubtful
}

// enterQuarantine makes the member refuse clients and leadership until it is repaired, has its CORRUPT alarm raised,
// and records the cause on disk. Only the first cause counts.
func (g *Guard) enterQuarantine(cause string) {
	q := &g.quarantine
	q.mu.Lock()
	first := q.mu.cause == ""
	if first {
		q.mu.cause, q.mu.cleared = cause, false
	}
	q.mu.Unlock()
	if !first {
		return
	}
	g.updateTrust() // refuse at once; the record on disk follows
	g.node.AlarmCheck.Trigger()
	g.Logger.Error("this member's state is wrong: it refuses reads and writes; "+askStatus,
		zap.String("cause", cause))
	if err := g.persistQuarantine(cause, false); err != nil {
		g.Logger.Error("the quarantine could not be saved to disk; a restart forgets it until the members compare again", zap.Error(err))
	}
}

// persistQuarantine records the quarantine durably.
func (g *Guard) persistQuarantine(cause string, damaged bool) error {
	if g.QuarantineFile.Keep == nil {
		return nil
	}
	return g.QuarantineFile.Keep(cause, damaged)
}

// setNoQuorumAgrees makes the member refuse reads and writes while no majority agrees (integrity.G3).
func (g *Guard) setNoQuorumAgrees(v digest.Verdict) {
	q := &g.quarantine
	doubtful := v.Standing == digest.Doubtful
	q.mu.Lock()
	was := q.mu.doubtful
	q.mu.doubtful = doubtful
	q.mu.Unlock()
	if doubtful == was {
		return
	}
	if doubtful {
		g.Logger.Error("the members' states differ, and no majority agrees: reads and writes are refused until one does",
			zap.Uint64("index", uint64(v.At.Index)), zap.Uint64("digest", v.At.Digest))
	} else {
		g.Logger.Info("a majority of the members agrees on the state again", zap.Stringer("standing", v.Standing))
	}
	g.updateTrust()
}

// Alarms implements node.Checker. CORRUPT alarms affect the member's trust level.
func (g *Guard) Alarms(alarms []machine.Alarm) {
	g.readAlarms(alarms)
	g.updateTrust()
}

// readAlarms records whether a CORRUPT alarm stands against this member or against all.
func (g *Guard) readAlarms(alarms []machine.Alarm) {
	q := &g.quarantine
	q.mu.Lock()
	defer q.mu.Unlock()
	q.mu.alarmed = slices.Contains(alarms, machine.Alarm{Member: g.node.Identity.Member, Type: command.AlarmCorrupt})
	q.mu.everyone = slices.Contains(alarms, machine.Alarm{Type: command.AlarmCorrupt})
	if !q.mu.alarmed {
		q.mu.cleared = false
	}
}

// AlarmDue returns the command that raises the CORRUPT alarm of a member in quarantine, or clears
// it after a repair, if one is due.
func (g *Guard) AlarmDue() (command.Command, bool) {
	q := &g.quarantine
	q.mu.Lock()
	quarantined, alarmed, repaired := q.mu.cause != "", q.mu.alarmed, q.mu.cleared
	q.mu.Unlock()
	switch {
	case quarantined && !alarmed:
		return corruptAlarm(command.AlarmRaise, g.node.Identity.Member), true
	case repaired && alarmed:
		return corruptAlarm(command.AlarmClear, g.node.Identity.Member), true
	}
	return command.Command{}, false
}

// corruptAlarm returns the command that raises or clears the CORRUPT alarm of a member.
func corruptAlarm(action command.AlarmAction, id ident.MemberID) command.Command {
	a := command.Alarm{Action: action, Member: id, Type: command.AlarmCorrupt}
	return command.Command{Kind: command.KindAlarm, AuthRevision: command.ByMember, Payload: command.AppendAlarm(nil, &a)}
}

// askStatus leads to the repair. The member itself cannot know whether it has the only copy of some writes.
const askStatus = `"holdfast status" gives the steps`
