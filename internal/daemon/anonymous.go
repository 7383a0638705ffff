package daemon

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/metric"
	"holdfast/internal/state/machine"
	"holdfast/internal/storage/datadir"
)

// anonymousRule decides whether a member with a secret refuses anonymous clients while authentication is disabled.
// Package access decides who is anonymous.
//
// A cluster of release 0.8.0 or older may serve such clients on purpose, and an upgrade must not lock them out. So the
// rule holds only in a directory with the file NOANONYMOUS: one that a later release has made, or in which it has seen
// authentication enabled. The file is never removed, so the rule never ends by itself.
type anonymousRule struct {
	config *Config
	logger *zap.Logger

	// open sets these before the node runs.
	dir            *datadir.Dir
	authenticating func() bool

	holds atomic.Bool // the directory has the file, or is about to get it

	mu struct {
		sync.Mutex
		recorded bool // the directory has the file
		warned   bool // a failure to write it was logged
	}
}

// anonymousRuleInterval is how often a member without the file looks whether it should have it.
const anonymousRuleInterval = time.Second

// open reads the directory's record. If there is none, it watches for authentication until the member stops.
func (a *anonymousRule) open(dir *datadir.Dir, authenticating func() bool, t *tasks) error {
	recorded, err := dir.NoAnonymous()
	if err != nil {
		return err
	}
	a.dir, a.authenticating, a.mu.recorded = dir, authenticating, recorded
	if a.holds.Store(recorded); recorded {
		return nil
	}
	a.observe()
	// Users also arrive in snapshots, which onApplied does not see, and a write to a full disk must be repeated.
	t.start(func(ctx context.Context) { clock.Every(ctx, clock.System(), anonymousRuleInterval, a.observe) })
	return nil
}

// onApplied runs on the applier. So the file is durable before a later entry can disable authentication again.
func (a *anonymousRule) onApplied(*machine.Pending) {
	if !a.holds.Load() && a.authenticating() {
		a.observe()
	}
}

// observe makes the rule hold from now on if authentication is enabled.
func (a *anonymousRule) observe() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.mu.recorded || !a.holds.Load() && !a.authenticating() {
		return
	}
	err := a.dir.SetNoAnonymous()
	a.holds.Store(true)
	if a.mu.recorded = err == nil; err != nil && !a.mu.warned { // a full disk must not stop the member
		a.mu.warned = true
		a.logger.Warn("could not record that authentication was enabled; will retry", zap.Error(err))
	}
}

// refusal returns access.Options.RefuseAnonymous.
func (a *anonymousRule) refusal() func() bool {
	if a.config.SecretFile == "" || a.config.AllowAnonymous {
		return nil
	}
	return a.holds.Load
}

// What a member with a secret does with anonymous clients while authentication is disabled. The values are those of
// the label in its metrics.
const (
	anonymousRefused   = "refused"
	anonymousAllowed   = "allowed"   // by --allow-anonymous
	anonymousInherited = "inherited" // admitted, because the directory is from an earlier release
)

func (a *anonymousRule) treatment() string {
	switch {
	case !a.config.HasAnonymousPort():
		return anonymousRefused
	case a.config.AllowAnonymous:
		return anonymousAllowed
	case a.holds.Load():
		return anonymousRefused
	}
	return anonymousInherited
}

func (a *anonymousRule) reportMetrics(r metric.Report) {
	if a.config.SecretFile != "" {
		r.Gauge("holdfast_secret_anonymous_clients", "What happens to clients without a certificate while "+
			"authentication is disabled (refused, allowed, or inherited from an earlier release); always 1.",
			1, "treatment", a.treatment())
	}
}

// describe says who gets in without a certificate, if a port takes such connections.
func (a *anonymousRule) describe() []string {
	if a.config.SecretFile == "" || !a.config.HasAnonymousPort() {
		return nil
	}
	return []string{map[string]string{
		anonymousRefused: "A client without a certificate needs a password, and is refused while authentication " +
			"is disabled.",
		anonymousAllowed: "While authentication is disabled, anybody may do everything: --allow-anonymous is set.",
		anonymousInherited: "Anybody may do everything, as with the earlier release of this data directory. " +
			"A replacement or a restore of this member ends that, unless --allow-anonymous is set.",
	}[a.treatment()]}
}
