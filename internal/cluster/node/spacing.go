package node

import "time"

// spacing decides when a leader keeps a minimum interval between its entries.
//
// An entry costs a sync, and a system call for each connection that gets an answer or an event from
// it. A fast disk is free again after a few commands, so these costs exceed those of the commands.
// An interval puts more commands into each entry.
//
// That suits clients that write at a pace of their own, such as the nodes of a Kubernetes cluster.
// It would slow down clients that send the next write when they have the last answer. A request does
// not show which kind its client is, so spacing compares the rate of commands in three phases:
//
//	          many commands             the rate has not fallen
//	unspaced ---------------> trying ---------------------------> spaced
//	   ^                        | it has: pause                     | after spacedTime, or
//	   +------------------------+-----------------------------------+ when the rate changes
//
// Only the loop uses it.
type spacing struct {
	interval time.Duration // 0 turns spacing off

	phase spacingPhase
	until time.Duration // the earliest end of an unspaced phase, or the latest one of a spaced phase
	pause time.Duration // after the last trial; 0 if that has succeeded

	// The current window.
	began             time.Duration
	entries, commands int

	// rate is the number of commands per second without spacing. It rises at once and falls slowly, so
	// that a stall does not let the next trial succeed.
	rate float64
}

type spacingPhase uint8

const (
	unspaced spacingPhase = iota
	trying
	spaced
)

const (
	// A rate is measured over a window. A trial is one window, and fails as soon as the commands are
	// trialLag behind the rate without spacing.
	spacingWindow = 100 * time.Millisecond
	trialLag      = spacingWindow / 10
	// A successful trial counts for spacedTime, unless the rate changes by the factor loadChangeFactor.
	spacedTime       = 2 * time.Second
	loadChangeFactor = 1.5
	// The pause after a trial doubles with each one that fails, up to longestPause.
	longestPause = 30 * time.Second
	// A trial needs a load that has lasted for steadyTime. It has spacedCommands in an interval, so
	// that there is something to save. It also has entries with several commands, which a single
	// client with one write at a time never causes.
	steadyTime     = time.Second
	spacedCommands = 1.25
)

// gap returns the minimum time between the last entry and the next one.
func (s *spacing) gap() time.Duration {
	if s.phase == unspaced {
		return 0
	}
	return s.interval
}

// packed counts a new entry, and after each window decides whether to keep a minimum gap between entries so
// that more commands share a sync. Under steady load it tries the gap for one window. It keeps it for
// spacedTime if the rate of commands holds, and otherwise backs off before the next trial.
func (s *spacing) packed(now time.Duration, commands int) {
	s.entries++
	s.commands += commands
	took := now - s.began
	failed := s.phase == trying && float64(s.commands) < s.rate*(took-trialLag).Seconds()
	if took < spacingWindow && !failed {
		return
	}
	switch rate := float64(s.commands) / took.Seconds(); {
	case failed:
		s.pause = min(2*max(s.pause, spacingWindow), longestPause)
		s.phase, s.until = unspaced, now+s.pause
	case s.phase == trying:
		s.phase, s.until, s.pause = spaced, now+spacedTime, 0
	case s.phase == spaced:
		if now >= s.until || rate > s.rate*loadChangeFactor || rate < s.rate/loadChangeFactor {
			s.phase, s.until = unspaced, now
		}
	default:
		many := rate*s.interval.Seconds() >= spacedCommands && s.commands > s.entries
		if !many || rate > 2*s.rate { // the load has just begun, if at all
			s.until = max(s.until, now+steadyTime)
		}
		if s.rate = max(rate, s.rate+(rate-s.rate)/4); now >= s.until {
			s.phase = trying
		}
	}
	s.began, s.entries, s.commands = now, 0, 0
}
