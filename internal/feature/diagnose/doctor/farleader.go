package doctor

import (
	"fmt"
	"slices"
	"time"

	"holdfast/internal/cluster/health"
	"holdfast/internal/lib/ident"
)

// describeFarLeader names a leader that reaches a majority clearly later than another voter would, and the remedy. It
// is empty otherwise. A far leader is no finding, because the operator may want it near the clients.
func (f *facts) describeFarLeader() string {
	voters := slices.DeleteFunc(slices.Clone(f.responding()), func(m *endpointState) bool { return m.status.IsLearner })
	var leader, nearest *endpointState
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
	return fmt.Sprintf("%s needs %s to reach a majority, and %s only %s; %s", f.nameAt(leader),
		formatDuration(leaderTrip), f.nameAt(nearest), formatDuration(nearestTrip), f.priorityAdvice(leader, nearest))
}

// majorityRoundTrip returns the round trip in which m reaches a majority, among the voters that answer. It is 0 if that
// is unknown.
func (f *facts) majorityRoundTrip(m *endpointState, answering []*endpointState) time.Duration {
	trips := []time.Duration{0} // to itself
	for _, other := range answering {
		to := ident.MemberID(other.id).String()
		if seconds, ok := m.metrics.get("holdfast_peer_least_round_trip_seconds", "To", to); ok {
			trips = append(trips, time.Duration(seconds*float64(time.Second)))
		}
	}
	slices.Sort(trips)
	if voters, _ := f.votes(); voters/2 < len(trips) {
		return trips[voters/2]
	}
	return 0
}

// priorityAdvice says how to make nearest outrank the leader.
func (f *facts) priorityAdvice(leader, nearest *endpointState) string {
	const priority = "holdfast_leader_priority"
	leaders, nearests := leader.metrics.value(priority), nearest.metrics.value(priority)
	switch {
	case nearests > leaders:
		return "leadership moves when that member has been healthy for long enough"
	case nearests < leaders:
		return "their values of --leader-priority ask for that"
	case leaders < 0: // it may be the lowest valid value
		return fmt.Sprintf("restart %s with --leader-priority=%.0f", f.nameAt(nearest), leaders+1)
	}
	return fmt.Sprintf("restart %s with --leader-priority=%.0f", f.nameAt(leader), leaders-1)
}
