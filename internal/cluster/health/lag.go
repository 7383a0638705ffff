package health

import (
	"time"

	"holdfast/internal/lib/ident"
)

// lag measures for how long a member has not had everything that the leader had applied. Its times are the caller's,
// because a member falls behind while its process is paused too.
type lag struct {
	goal      ident.Index   // what the leader had applied at goalAt; 0 once the member has it
	goalAt    time.Duration // when that report arrived
	currentAt time.Duration // the goalAt of the last goal that was reached, or the first Update
}

// aim takes what a leader has reported as applied. A member that never quite catches up still reaches each goal.
func (l *lag) aim(applied ident.Index, now time.Duration) {
	if l.goal == 0 {
		l.goal, l.goalAt = applied, now
	}
}

func (l *lag) observe(f Facts, now time.Duration) {
	switch {
	case f.Time != 0 || l.currentAt == 0: // it leads, or has just started
		*l = lag{currentAt: now}
	case l.goal != 0 && f.Applied >= l.goal:
		*l = lag{currentAt: max(l.currentAt, l.goalAt)}
	}
}

// Lag returns the time since this member was last known to have all that the leader had, or since its start. Writes of
// that period may be missing here. It is up to twice as long as a steady delay.
func (m *Monitor) Lag() time.Duration { return m.updated - m.lag.currentAt }

// KeepsUp reports whether another member serves clients without a fault, and has lately had all that this one had.
func (m *Monitor) KeepsUp(id ident.MemberID) bool {
	p := m.peer(id)
	return m.reportedWithin(p, m.patience) && p.report.Fault == None && m.keepsUp(p)
}

func (m *Monitor) keepsUp(p *peer) bool { return p.report.Accepts && m.now-p.caughtUpAt < 2*m.patience }
