package leadertask

import (
	"slices"
	"time"

	"holdfast/internal/cluster/node"
	"holdfast/internal/cluster/space"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/member"
)

// NoSpaceClearDelay is how long the live data must stay an eighth below the quota before a member
// clears its NOSPACE alarm. Until then an operator can still clear the alarm by hand, as etcd's manual
// says. An alarm that was raised for the disk alone is cleared at once when the disk has space again.
const NoSpaceClearDelay = time.Minute

// disconnectedTimeout is how long a member must be disconnected before the leader clears its
// NOSPACE alarm. The member raises it again when it returns.
const disconnectedTimeout = 10 * time.Second

// SpaceAlarm decides when a member raises its NOSPACE alarm and when it clears it. The zero value
// with a Node is ready. One goroutine may use it.
type SpaceAlarm struct {
	Node *node.Node

	disk         bool                             // the alarm was raised for the disk alone
	belowQuota   bool                             // the live data is far enough below the quota
	since        time.Duration                    // when that began, in the node's time
	disconnected map[ident.MemberID]time.Duration // since when other members with an alarm are disconnected
}

// AlarmDue returns the command that raises or clears this member's NOSPACE alarm, and whether it is due. An alarm for a
// full disk is cleared as soon as there is space; one for the quota, after the data has stayed an eighth below it for
// NoSpaceClearDelay. The leader first clears the alarms of removed or disconnected members.
func (r *SpaceAlarm) AlarmDue() (command.Command, bool) {
	if c, due := r.orphanDue(); due {
		return c, true
	}
	n := r.Node
	own := machine.Alarm{Member: n.Identity.Member, Type: command.AlarmNoSpace}
	raised := slices.Contains(n.Alarms(), own)
	switch v := n.Space.Verdict(); {
	case v.Alarm == space.AlarmBarred:
		return alarm(command.AlarmClear, own), raised
	case v.Alarm == space.AlarmExcused:
		return command.Command{}, false
	case v.Alarm == space.AlarmNeeded:
		r.belowQuota = false
		if raised {
			// A restart forgets the cause. Without a quota it can only be the disk.
			r.disk = (r.disk || n.Space.Quota <= 0) && !v.OverQuota
			n.Space.ResetQuotaExceeded()
			return command.Command{}, false
		}
		r.disk = !v.OverQuota
		return alarm(command.AlarmRaise, own), true
	case !raised:
		return command.Command{}, false
	case r.disk:
		return alarm(command.AlarmClear, own), true
	case v.Alarm == space.AlarmNearQuota:
		r.belowQuota = false
		return command.Command{}, false
	case !r.belowQuota:
		r.belowQuota, r.since = true, n.Clock.Now()
		return command.Command{}, false
	}
	return alarm(command.AlarmClear, own), n.Clock.Now()-r.since >= NoSpaceClearDelay
}

// alarm returns the command that raises or clears an alarm.
func alarm(action command.AlarmAction, a machine.Alarm) command.Command {
	change := command.Alarm{Action: action, Member: a.Member, Type: a.Type}
	return command.Command{Kind: command.KindAlarm, AuthRevision: command.ByMember, Payload: command.AppendAlarm(nil, &change)}
}

// orphanDue returns the command by which the leader clears an alarm of another member that cannot clear it itself. The
// member was removed, or it has a NOSPACE alarm and is disconnected or says that the majority can do without it.
func (r *SpaceAlarm) orphanDue() (command.Command, bool) {
	n := r.Node
	if !n.Status().Leading {
		r.disconnected = nil
		return command.Command{}, false
	}
	members := n.Replica.Machine().Members()
	for _, raised := range n.Alarms() {
		known := raised.Member != n.Identity.Member && slices.ContainsFunc(members, func(m member.Member) bool { return m.ID == raised.Member })
		noSpace := known && raised.Type == command.AlarmNoSpace
		if n.Peers.IsRemoved(raised.Member) || noSpace && (r.isDisconnected(raised.Member) || n.Peers.FaultOf(raised.Member).OfSpace()) {
			return alarm(command.AlarmClear, raised), true
		}
	}
	return command.Command{}, false
}

// isDisconnected reports whether a member has been disconnected for disconnectedTimeout.
func (r *SpaceAlarm) isDisconnected(id ident.MemberID) bool {
	if _, connected := r.Node.Transport.Active(id); connected {
		delete(r.disconnected, id)
		return false
	}
	now := r.Node.Clock.Now()
	since, known := r.disconnected[id]
	if !known {
		if r.disconnected == nil {
			r.disconnected = make(map[ident.MemberID]time.Duration)
		}
		since, r.disconnected[id] = now, now
	}
	return now-since >= disconnectedTimeout
}
