package leadertask

import (
	"context"

	"go.uber.org/zap"

	"holdfast/internal/state/command"
)

// AlarmSource detects alarms about the member.
type AlarmSource interface {
	// AlarmDue returns the command that raises or clears such an alarm, if one is due.
	AlarmDue() (command.Command, bool)
}

// KeepAlarms raises and clears the alarms about the member itself, whether it leads or not. The other members act on
// an alarm when its entry is applied, so this task does not wait for other tasks. It asks the sources in order, at each
// interval and when check receives. A failure is only logged, because the next turn tries again.
func (t Tasks) KeepAlarms(ctx context.Context, check <-chan struct{}, sources ...AlarmSource) {
	ticker := t.Clock.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C():
		case <-check:
		}
		for _, s := range sources {
			change, due := s.AlarmDue()
			if !due {
				continue
			}
			if err := t.propose(ctx, change); err != nil && ctx.Err() == nil {
				t.Logger.Warn("could not raise or clear an alarm of this member; will retry", zap.Error(err))
			}
			break
		}
	}
}
