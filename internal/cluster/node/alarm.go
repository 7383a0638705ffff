package node

import (
	"context"
	"slices"
	"time"

	"holdfast/internal/cluster/space"
	"holdfast/internal/lib/wakeup"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// Alarms lists the alarms that the cluster has recorded, without the one that only records a downgrade. An alarm about
// this member appears when its entry is applied, and from then on every member acts on it. The member itself may refuse
// requests earlier (CheckSpace, TrustState.Set).
func (n *Node) Alarms() []machine.Alarm {
	alarms := n.Replica.Machine().Alarms()
	if i := slices.Index(alarms, machine.Alarm{Type: command.AlarmDowngrade}); i >= 0 {
		alarms = slices.Delete(slices.Clone(alarms), i, i+1)
	}
	return alarms
}

// alarmWaitTimeout is the longest time that AwaitAlarm waits.
const alarmWaitTimeout = time.Second

// AwaitAlarm returns when the cluster has recorded the alarm for which this member refuses
// requests, or at once if it refuses none. So a client that was refused finds the alarm in the
// list, as in etcd. It waits at most alarmWaitTimeout, because without a majority nothing is recorded.
func (n *Node) AwaitAlarm(ctx context.Context) {
	_ = waitUntil(ctx, n, &n.stateChanged, alarmWaitTimeout, func() bool {
		if n.Trust.Level() >= Wrong {
			return n.HasCorruptAlarm(n.Identity.Member)
		}
		return n.Space.Verdict().Alarm != space.AlarmNeeded || n.Space.alarmed()
	})
}

// Downgrading reports whether the cluster has recorded that it will downgrade to the previous minor version.
func (n *Node) Downgrading() bool {
	return slices.Contains(n.Replica.Machine().Alarms(), machine.Alarm{Type: command.AlarmDowngrade})
}

// AlarmCheck wakes the task that raises and clears this member's alarms before its next regular time.
type AlarmCheck chan struct{}

// Trigger wakes the task, because an alarm may be due.
func (c AlarmCheck) Trigger() { wakeup.Signal(c) }
