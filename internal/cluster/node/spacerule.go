package node

import (
	"math"
	"time"

	"holdfast/internal/state/mvcc"
)

// The store must stay below twice its retained data plus a fixed slack. So garbage has a limit: the retained data
// plus the slack. One rule decides how hard the member works for that:
//
//	The more of its limit the garbage takes, the shorter are all pauses of the work that frees it.
//
// The rule does not look at the load. Load causes pauses, and garbage shortens them until there are none.
// docs/dev/design/0019 has the reasons, and the row space of bench measures the result.

const (
	// slackLevels is the slack, in units of store.Options.LevelBytes. That is 256 MiB, or less on a small disk.
	slackLevels = 4
	// Pauses begin to shrink when garbage takes calmShare of the limit, and are gone at urgentShare. The rest is
	// for the copies that merges make, and for what is written until they end.
	calmShare   = 0.2
	urgentShare = 0.35
	// retainedMemory is the time in which the limit follows two thirds of a fall in retained data. A compaction
	// makes much garbage at once, but takes no more disk space than before. That is no reason to delay writes.
	retainedMemory = time.Minute
	// pinnedPatience is how long space must be pinned to be reported. Each read and merge pins files for a moment.
	pinnedPatience = 5 * time.Second
)

// spaceReading is a measurement of the store, and what follows from it. It is not changed once it is published.
type spaceReading struct {
	mvcc.Space
	at    time.Duration
	slack int64
	short bool // the disk is short of space

	recent      int64         // Retained, or what is remembered of a higher value
	pinnedSince time.Duration // the first of the readings since which space has been pinned
}

// follow completes r with what is remembered from the reading before it.
func (r *spaceReading) follow(last *spaceReading) {
	// Readings follow changes, so the last one was true until now.
	fading := math.Exp(-float64(r.at-last.at) / float64(retainedMemory))
	r.recent = max(r.Retained, last.Retained+int64(float64(last.recent-last.Retained)*fading))
	if r.pinnedSince = last.pinnedSince; last.Pinned == 0 {
		r.pinnedSince = r.at
	}
}

// garbageLimit returns how many bytes the store may take beyond its retained data.
func (r *spaceReading) garbageLimit() int64 { return r.recent + r.slack }

// urgency returns the fraction of their pauses that sweeps, merges and file removals skip, from 0 to 1.
func (r *spaceReading) urgency() float64 {
	if r.short {
		return 1
	}
	// Both numbers are upper limits. Garbage ignores compression and Pebble's own merges. Files include pinned space
	// and other records than versions, which no work would free.
	excess := min(r.Garbage, r.Files-r.recent)
	share := float64(excess) / float64(max(r.garbageLimit(), 1))
	return min(max((share-calmShare)/(urgentShare-calmShare), 0), 1)
}

// freeable returns the garbage that operators are told of. Garbage falls only when the reclaimer has merged the whole
// store. Until then it includes what Pebble's own merges have freed, and can be many times the size of the files.
func (r *spaceReading) freeable() int64 { return max(min(r.Garbage, r.Files-r.Retained), 0) }

// lastingPinned returns Pinned, once it has lasted for pinnedPatience.
func (r *spaceReading) lastingPinned() int64 {
	if r.at-r.pinnedSince < pinnedPatience {
		return 0
	}
	return r.Pinned
}

// Without urgency the reclaimer works one part in reclaimShare of the time. It may save up its share of reclaimWindow,
// and never pauses for longer than maxReclaimPause.
const (
	reclaimShare    = 40
	reclaimWindow   = 4 * time.Minute
	maxReclaimPause = 30 * time.Second
)

// timeBudget is the time up to which the reclaimer has used its share.
type timeBudget time.Duration

// spend counts work, and returns the pause that follows it.
func (b *timeBudget) spend(started, ended time.Duration) time.Duration {
	used := max(time.Duration(*b), started) + reclaimShare*(ended-started)
	used = min(used, ended+reclaimWindow+maxReclaimPause)
	*b = timeBudget(used)
	return max(used-reclaimWindow-ended, 0)
}
