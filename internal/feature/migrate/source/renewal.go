package source

import "time"

// WatchedLease finds out whether a client renews a lease at another cluster, where the watcher renews it too. No API
// tells who has renewed a lease. But the watcher knows by when the lease ends at the latest, so a later end is the
// work of somebody else. The watcher's own renewals never count, or the two clusters would keep the lease for ever.
//
// An own renewal hides a client's renewal that is close to it. The watcher must time its renewals with that in mind.
type WatchedLease struct {
	TTL     time.Duration
	Noticed time.Time // when somebody else's renewal was last noticed
	latest  time.Time // by when the lease ends; zero until the first own renewal
}

// RecordRenewal records that the watcher has renewed the lease, or may have, no later than at.
func (l *WatchedLease) RecordRenewal(at time.Time) { l.latest = at.Add(l.TTL) }

// RenewedByOther reports whether somebody else has renewed the lease. left is its remaining time at a moment between
// asked and answered, rounded down to seconds. The other cluster may overstate it by slack.
func (l *WatchedLease) RenewedByOther(asked, answered time.Time, left, slack time.Duration) bool {
	if l.latest.IsZero() || !asked.Add(left).After(l.latest.Add(slack)) {
		return false
	}
	l.latest, l.Noticed = answered.Add(min(left+time.Second, l.TTL)), answered
	return true
}
