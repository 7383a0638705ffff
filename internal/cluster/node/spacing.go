package node

import (
	"bytes"
	"time"

	"holdfast/internal/state/command"
)

// spacing decides when a leader keeps a minimum gap between its entries.
//
// An entry costs a sync, and a system call for each connection that gets an answer or an event from
// it. A fast disk is free again after a few commands, so these costs exceed those of the commands.
// A gap puts more commands into each entry.
//
// That suits clients that write at a pace of their own, such as the nodes of a Kubernetes cluster.
// It would slow down clients that send the next write when they have the last answer. A request does
// not show which kind its client is, but the rate of commands does. So there is one rule: measure the
// rate without a gap, and keep the gap for as long as the commands keep to that rate. If they fall
// behind, the gap may have slowed them. If they run ahead, new clients have come, which it may slow.
//
// The total rate hides what one client among many loses, such as the users of a lock. So the gap is
// short, unless Kubernetes is the only writer: its requests spend far longer in the apiserver.
//
// Only the loop uses it.
type spacing struct {
	interval   time.Duration // the short gap; 0 turns spacing off
	shortUntil time.Duration // before this time, Kubernetes does not count as the only writer

	measured rateMeter     // runs while there is no gap
	pause    time.Duration // after the last gap; 0 unless the commands fell behind
	nextGap  time.Duration // the end of that pause

	// While there is a gap:
	rate        float64       // commands a second without it; 0 while there is none
	began, last time.Duration // of the gap, and of the last entry
	ahead       float64       // how many commands have come beyond the rate; negative if they are behind
}

const (
	// A gap is worth its delay if fewestGathered commands arrive in the interval.
	fewestGathered = 1.25
	// The gap is kubernetesFactor times the interval when nobody else has written for kubernetesAlone. A client that
	// writes less often than that loses at most 3 % of its time to the difference.
	kubernetesFactor = 2.5
	kubernetesAlone  = 100 * time.Millisecond

	// The commands may differ from the rate by this share for ever.
	rateTolerance = 0.05
	// Beyond that, they may be behind or ahead by chanceCommands, which covers writes at random moments, and by the
	// commands of some time, which covers a stall. That time grows from firstSlack to fullSlack in the first second,
	// so clients that wait for their answers lose little by an attempt.
	chanceCommands = 25
	firstSlack     = 10 * time.Millisecond
	fullSlack      = 100 * time.Millisecond

	// spacedTime is how long a measurement counts.
	spacedTime = 20 * time.Second
	// The pause doubles each time that the commands fall behind.
	shortestPause = 2 * time.Second
	longestPause  = 30 * time.Second
)

// gap returns the minimum time between the last entry and the next one.
func (s *spacing) gap() time.Duration {
	switch {
	case s.rate == 0:
		return 0
	case s.last < s.shortUntil:
		return s.interval
	}
	return time.Duration(kubernetesFactor * float64(s.interval))
}

// noteWriter keeps the gap short unless c is a write of Kubernetes. c is in the last entry.
func (s *spacing) noteWriter(c *command.Command) {
	if until := s.last + kubernetesAlone; s.rate > 0 && s.shortUntil < until && !fromKubernetes(c) {
		s.shortUntil = until
	}
}

// fromKubernetes reports whether c is how an apiserver with the default --etcd-prefix creates, updates or deletes an
// object: a transaction that compares that one key.
func fromKubernetes(c *command.Command) bool {
	if c.Kind != command.KindTxn {
		return false
	}
	t, _, err := command.DecodeTxnWithin(c.Payload, 1)
	return err == nil && len(t.Compares) == 1 && bytes.HasPrefix(t.Compares[0].Interval.Start, []byte("/registry/"))
}

// packed counts a new entry, and begins or ends the gap.
func (s *spacing) packed(now time.Duration, commands int) {
	if s.rate == 0 {
		rate := s.measured.add(now, commands)
		if rate*s.interval.Seconds() >= fewestGathered && now >= s.nextGap {
			s.rate, s.began, s.last, s.ahead = rate, now, now, 0
		}
		return
	}
	expected := s.rate * (now - s.last).Seconds()
	s.last = now
	s.ahead += float64(commands) - expected
	tolerated := expected * rateTolerance
	s.ahead -= max(-tolerated, min(s.ahead, tolerated)) // towards 0

	slack := min(firstSlack+(now-s.began)/10, fullSlack)
	switch limit := chanceCommands + s.rate*slack.Seconds(); {
	case s.ahead < -limit:
		s.endGap(now, min(max(2*s.pause, shortestPause), longestPause))
	case s.ahead > limit || now-s.began >= spacedTime:
		s.endGap(now, 0)
	}
}

func (s *spacing) endGap(now, pause time.Duration) {
	s.rate, s.pause, s.nextGap = 0, pause, now+pause
	s.measured = rateMeter{began: now}
}

// rateMeter measures the rate of commands in windows of time.
type rateMeter struct {
	began             time.Duration // of the current window
	entries, commands int
	previous          float64 // the rate in the window before
}

const (
	rateWindow = 500 * time.Millisecond
	// A load is steady if the rates of two windows differ by less than this factor. A window in which clients have
	// only begun, or the disk has stalled, has so low a rate that a gap might not seem to slow them.
	steadyFactor = 1.2
)

// add counts an entry. If that ends the second window of a steady load, it returns the commands a second, and
// otherwise 0. A single client with one write at a time does not count as a load: it never shares an entry.
func (m *rateMeter) add(now time.Duration, commands int) float64 {
	m.entries++
	m.commands += commands
	took := now - m.began
	if took < rateWindow {
		return 0
	}
	rate, previous, shared := float64(m.commands)/took.Seconds(), m.previous, m.commands > m.entries
	*m = rateMeter{began: now, previous: rate}
	if !shared || max(rate, previous) >= steadyFactor*min(rate, previous) {
		return 0
	}
	return (rate + previous) / 2
}
