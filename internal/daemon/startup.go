package daemon

import (
	"context"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/cluster/node"
	"holdfast/internal/feature/diagnose/doctor"
	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/ident"
)

const (
	openingStore = "opening the data directory"
	// stuckAfter is how long a step of the start that only depends on this machine may take without progress.
	stuckAfter = 10 * time.Minute
	// probeTimeout is the time limit for requests that are pending when the server takes over the ports.
	probeTimeout = 10 * time.Second
	// progressInterval is the interval between calls of Options.Starting.
	progressInterval = 2 * time.Second
	// waitLogInterval is the shortest time between two lines about what the start waits for.
	waitLogInterval = 5 * time.Second
)

// startup has the progress of a member's start. The ports for health and metrics report it from the
// beginning, so that an orchestrator does not restart the member.
type startup struct {
	logger     *zap.Logger
	waitLogged struct { // the last line about what the start waits for
		at  time.Time
		why string
	}

	mu struct {
		sync.Mutex
		step   string // current step while there is no node
		others bool   // the step waits for other members, so it has no time limit
		node   *node.Node
		seen   progress
		since  time.Time // time of the last progress
	}
}

// progress has the values that change during a start.
type progress struct {
	step          string
	applied       ident.Index
	snapshotBytes uint64
}

// setStep records what the start does now. With waitsForOthers, the step
// depends on something outside this member and never counts as stuck.
func (s *startup) setStep(what string, waitsForOthers bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.step, s.mu.others = what, waitsForOthers
}

func (s *startup) setNode(n *node.Node) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.node = n
}

// describe says what the start waits for, and its progress.
func (s *startup) describe() string {
	s.mu.Lock()
	doing, n := s.mu.step, s.mu.node
	s.mu.Unlock()
	if n == nil {
		return doing
	}
	status := n.Status()
	if cause := n.Snapshots.MissingRoom(status.Applied > 0); cause != "" {
		return doctor.WaitsForRoom + cause
	}
	if a, ok := n.Snapshots.Progress(); ok {
		of := ""
		if a.Of > 0 {
			of = " of about " + mebibytes(a.Of)
		}
		return doctor.ReceivesSnapshot + fmt.Sprintf("%v: %s%s so far", a.From, mebibytes(a.Bytes), of)
	}
	switch {
	case status.Leader == 0:
		return "no leader is known: a majority of the members must be running and able to reach each other"
	case status.Applied == 0 || n.Keyless():
		return fmt.Sprintf("waiting for the leader, member %v, to send the cluster's data", status.Leader)
	case status.Applied < status.Index:
		return fmt.Sprintf("applying the log: %d of %d entries", status.Applied, status.Index)
	}
	return fmt.Sprintf("waiting for the leader, member %v, to confirm that this member is up to date", status.Leader)
}

func mebibytes(n uint64) string { return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20)) }

// checkStuck returns an error if the node has stalled, or if a local step of
// the start, such as applying the log, has made no progress for stuckAfter.
// Waiting for other members is not an error.
func (s *startup) checkStuck() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := progress{step: s.mu.step}
	working := !s.mu.others
	if n := s.mu.node; n != nil {
		if _, err := n.Stalled(); err != nil {
			return err
		}
		status := n.Status()
		a, arriving := n.Snapshots.Progress()
		now.applied, now.snapshotBytes = status.Applied, a.Bytes
		working = status.Applied < status.Index && !arriving && status.Applied > 0 && !n.Keyless()
	}
	if now != s.mu.seen || !working || s.mu.since.IsZero() {
		s.mu.seen, s.mu.since = now, time.Now()
		return nil
	}
	if took := time.Since(s.mu.since); took > stuckAfter {
		return fmt.Errorf("no progress for %v: %s", took.Round(time.Second), now.step)
	}
	return nil
}

// reportProgress calls report regularly until the returned function is called.
func (s *startup) reportProgress(report func(awaited string)) (end func()) {
	if report == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		clock.Every(ctx, clock.System(), progressInterval, func() {
			if s.checkStuck() == nil {
				report(s.describe())
			}
		})
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// waitingFor shows in /readyz what the start waits for. It also logs that:
// first after two seconds, then at most every waitLogInterval, and an unchanged
// reason once a minute.
func (s *startup) waitingFor(why string) {
	s.setStep(why, true)
	if s.waitLogged.at.IsZero() {
		s.waitLogged.at = time.Now().Add(2*time.Second - waitLogInterval) // a short wait is part of every first start
	}
	since := time.Since(s.waitLogged.at)
	if since >= waitLogInterval && why != s.waitLogged.why || since >= time.Minute {
		s.waitLogged.at, s.waitLogged.why = time.Now(), why
		s.logger.Warn("startup is waiting", zap.String("reason", why))
	}
}
