package doctor

import "time"

// Limits are the thresholds at which conditions are reported.
type Limits struct {
	Lag            int64         // entries behind the others
	Unapplied      int64         // entries committed and not applied
	LearnerMaxAge  time.Duration // how long a learner may have caught up before it is reported
	ClockOffset    time.Duration // between members; for HTTP dates, which have whole seconds, two seconds are added
	Sync           time.Duration // 99th percentile of the log's syncs
	Apply          time.Duration // 99th percentile of applying a batch
	RoundTrip      time.Duration // 99th percentile of round trips between members
	ElectionFactor float64       // minimal ratio of the election timeout to the round trip
	LeaderChanges  int           // number of recent leader changes that is reported
	LeaderPeriod   time.Duration // changes since a member's start must also be closer than this on average
	Crashes        int           // number of a member's recent crashes that is reported
	QuotaShare     float64       // used share of the quota
	FreeBytes      int64         // free space on the disk
	Certificate    time.Duration // remaining validity
	Revisions      int64         // size of the history without automatic compaction
	HistoryShare   float64       // without automatic compaction, the share of the history in the room that it can grow into
	Leases         int
	Tokens         int // simple tokens of all users; it is below the limit for one user
	SlowWatchers   int
	ValueBytes     int   // size of a single value
	ScanBytes      int64 // how much of a running cluster's data is read to find large values
	Pending        int   // waiting writes
	Observations   int   // minimal number of observations in a histogram
}

// DefaultLimits returns the limits of the command.
func DefaultLimits() Limits {
	return Limits{
		Lag: 5000, Unapplied: 5000, LearnerMaxAge: 10 * time.Minute,
		ClockOffset: time.Second,
		Sync:        100 * time.Millisecond, Apply: 250 * time.Millisecond, RoundTrip: 150 * time.Millisecond,
		ElectionFactor: 10,
		LeaderChanges:  5, LeaderPeriod: 20 * time.Minute, Crashes: 3,
		QuotaShare: 0.8, HistoryShare: 0.25, FreeBytes: 1 << 30,
		Certificate: 30 * 24 * time.Hour,
		Revisions:   1_000_000, Leases: 100_000, Tokens: 50_000, SlowWatchers: 100,
		ValueBytes: 512 << 10, ScanBytes: 32 << 20,
		Pending: 1000, Observations: 100,
	}
}

// freeBytes returns the minimal free space on a disk of this size. A quarter is enough on a small
// disk. A size of 0 means that it is unknown.
func (l *Limits) freeBytes(total uint64) int64 {
	const small = 4 << 30
	if total == 0 || total >= small {
		return l.FreeBytes
	}
	return min(l.FreeBytes, int64(total/4))
}
