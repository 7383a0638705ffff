package leadertask

import (
	"cmp"
	"context"

	"go.uber.org/zap"

	"holdfast/internal/cluster/node"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// AlarmNode is a member as Alarms needs it. Its methods may be called at any time.
type AlarmNode interface {
	// AlarmCheckTriggered returns a channel that receives when an alarm may be due.
	AlarmCheckTriggered() <-chan struct{}
	// Propose puts a command into the log and returns the machine's reply.
	Propose(ctx context.Context, c command.Command) (machine.Reply, error)
}

// AlarmSource detects alarms about the member.
type AlarmSource interface {
	// AlarmDue returns the command that raises or clears such an alarm, if one is due.
	AlarmDue() (command.Command, bool)
}

// Alarms raises and clears the alarms about the member itself, whether it leads or not. The other
// members act on an alarm when its entry is applied. So this task has its own goroutine and does
// not wait for the other tasks. Call Run once.
type Alarms struct {
	node    AlarmNode
	log     *zap.Logger
	clock   node.Clock
	sources []AlarmSource // AlarmDue is called in this order
}

// NewAlarms returns an Alarms. A nil log logs nothing. A nil clock means the system's clock.
func NewAlarms(n AlarmNode, log *zap.Logger, clock node.Clock, sources ...AlarmSource) *Alarms {
	log = cmp.Or(log, zap.NewNop())
	return &Alarms{n, log, clockOr(clock), sources}
}

// Run does the task until ctx ends. A failed proposal is tried again after the next interval.
func (a *Alarms) Run(ctx context.Context) {
	ticker := a.clock.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C():
		case <-a.node.AlarmCheckTriggered():
		}
		a.runDue(ctx)
	}
}

// runDue proposes the change of the first source that has one due.
func (a *Alarms) runDue(ctx context.Context) {
	for _, s := range a.sources {
		if change, due := s.AlarmDue(); due {
			a.propose(ctx, change)
			return
		}
	}
}

// propose proposes a change of an alarm. A failure is only logged, because the next turn tries again.
func (a *Alarms) propose(ctx context.Context, change command.Command) {
	reply, err := a.node.Propose(ctx, change)
	if err == nil {
		err = reply.Err
	}
	if err != nil && ctx.Err() == nil {
		a.log.Warn("could not raise or clear an alarm of this member; will retry", zap.Error(err))
	}
}
