package daemon

import (
	"context"
	"crypto/tls"
	"fmt"
	"slices"
	"sync"
	"time"

	"holdfast/internal/api/ports"
	"holdfast/internal/api/server"
	"holdfast/internal/cluster/node"
	"holdfast/internal/config"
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
)

// startup has the progress of a member's start. The ports for health and metrics report it from the
// beginning, so that an orchestrator does not restart the member.
type startup struct {
	server *server.StartupServer
	end    sync.Once
	stop   context.CancelFunc // cancels the remaining requests of early; nil without early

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
	if a, ok := n.Snapshots.Progress(); ok {
		of := ""
		if a.Of > 0 {
			of = " of about " + mebibytes(a.Of)
		}
		return fmt.Sprintf("receiving a snapshot from member %v: %s%s so far", a.From, mebibytes(a.Bytes), of)
	}
	switch {
	case status.Leader == 0:
		return "no leader is known: a majority of the members must be running and able to reach each other"
	case status.Applied == 0:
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
		working = status.Applied < status.Index && !arriving && status.Applied > 0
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

// openProbes opens the ports for health and metrics while the member starts. If one cannot be opened yet, because its
// certificate does not exist or another process uses it, the member opens all of them later.
func (m *Member) openProbes() {
	c := &m.config
	if m.probes != nil || len(c.ListenMetricsURLs) == 0 || m.tls == nil && slices.ContainsFunc(c.ListenMetricsURLs, config.IsSecure) {
		return
	}
	var opened []*port
	if err := m.openPortsOf(&opened, c.ListenMetricsURLs, ports.OnlyProbes, "--listen-metrics-urls", chosenPorts{}); err != nil {
		for _, p := range opened {
			_ = p.listener.Close()
		}
		return
	}
	m.probes = opened
	m.startup.server = server.NewStartupServer(server.StartupOptions{Logger: m.logger.Named("server"), Gatherer: m.registry, Awaited: m.startup.describe, Stuck: m.startup.checkStuck})
	for _, p := range m.probes {
		var secure *tls.Config
		if p.secure {
			secure = m.tls.ServerConfig("http/1.1") // these ports only serve HTTP/1.1
		}
		p.listener = m.startup.server.Serve(p.listener, secure, p.plain)
	}
}

// stopProbes ends the server that answers health and metrics during the start, so that the real one can take its ports.
func (m *Member) stopProbes() {
	if m.startup.server == nil {
		return
	}
	m.startup.end.Do(func() {
		ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
		m.startup.stop = cancel
		m.serving.Go(func() {
			defer cancel()
			m.startup.server.End(ctx)
		})
	})
}

// reportStartProgress calls report regularly until the returned function is called.
func (m *Member) reportStartProgress(report func(awaited string)) (end func()) {
	if report == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		node.Every(ctx, node.SystemClock(), progressInterval, func() {
			if m.startup.checkStuck() == nil {
				report(m.startup.describe())
			}
		})
	})
	return func() {
		cancel()
		wg.Wait()
	}
}
