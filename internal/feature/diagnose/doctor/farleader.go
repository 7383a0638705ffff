package doctor

import (
	"fmt"
	"slices"
	"time"

	"holdfast/internal/cluster/health"
)

// describeFarLeader names a leader that reaches a majority clearly later than another voter would, and the setting. It
// is empty otherwise. A far leader is no finding, because the operator may want it near the clients.
func (f *facts) describeFarLeader() string {
	voters := filter(f.responding(), func(m *member) bool { return !m.status.IsLearner })
	var leader, nearest *member
	var leaderTrip, nearestTrip time.Duration
	for _, m := range voters {
		switch trip := f.majorityRoundTrip(m, voters); {
		case m.status.Leader == m.id:
			leader, leaderTrip = m, trip
		case trip > 0 && (nearest == nil || trip < nearestTrip):
			nearest, nearestTrip = m, trip
		}
	}
	if leader == nil || !health.ClearlyNearer(nearestTrip, leaderTrip) {
		return ""
	}
	return fmt.Sprintf("%s needs %s to reach a majority, and %s only %s; %s", leader.label(),
		formatDuration(leaderTrip), nearest.label(), formatDuration(nearestTrip), priorityAdvice(leader, nearest))
}

// majorityRoundTrip returns the round trip in which m reaches a majority, among the voters that answer. It is 0 if that
// is unknown.
func (f *facts) majorityRoundTrip(m *member, answering []*member) time.Duration {
	trips := []time.Duration{0} // to itself
	for _, other := range answering {
		if trip := m.metrics.peer(other.id).leastRoundTrip; trip.known {
			trips = append(trips, trip.value)
		}
	}
	slices.Sort(trips)
	if voters, _ := f.votes(); voters/2 < len(trips) {
		return trips[voters/2]
	}
	return 0
}

// priorityAdvice says how to make nearest outrank the leader.
func priorityAdvice(leader, nearest *member) string {
	leaders, nearests := leader.metrics.leaderPriority.or(0), nearest.metrics.leaderPriority.or(0) // the default
	switch {
	case nearests > leaders:
		return "leadership moves when that member has been healthy for long enough"
	case nearests < leaders:
		return "their values of --leader-priority ask for that"
	case leaders < 0: // it may be the lowest valid value
		return fmt.Sprintf("--leader-priority=%d at %s would move the leadership", leaders+1, nearest.label())
	}
	return fmt.Sprintf("--leader-priority=%d at %s would move the leadership", leaders-1, leader.label())
}
