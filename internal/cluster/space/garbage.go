package space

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

// Garbage is a measurement of the store, and what is remembered of earlier ones. It is not changed once it is
// published. The zero value precedes the first measurement.
type Garbage struct {
	mvcc.Space
	At    time.Duration
	slack int64

	recent      int64         // Retained, or what is remembered of a higher value
	pinnedSince time.Duration // the first of the readings since which space has been pinned
}

// Next returns the measurement that follows r. levelBytes is store.Options.LevelBytes.
func (r *Garbage) Next(store mvcc.Space, levelBytes int64, at time.Duration) *Garbage {
	next := &Garbage{Space: store, At: at, slack: slackLevels * levelBytes, pinnedSince: r.pinnedSince}
	// Measurements follow changes, so the last one was true until now.
	fading := math.Exp(-float64(at-r.At) / float64(retainedMemory))
	next.recent = max(store.Retained, r.Retained+int64(float64(r.recent-r.Retained)*fading))
	if r.Pinned == 0 {
		next.pinnedSince = at
	}
	return next
}

// garbageLimit returns how many bytes the store may take beyond its retained data.
func (r *Garbage) garbageLimit() int64 { return r.recent + r.slack }

// MayPin returns how many bytes of garbage a background reader may pin on a disk with room.
func (r *Garbage) MayPin() int64 { return int64(calmShare * float64(r.garbageLimit())) }

// urgency returns Verdict.Urgency for a disk with room.
func (r *Garbage) urgency() float64 {
	// Both numbers are upper limits. Garbage ignores compression and Pebble's own merges. Files include pinned space
	// and other records than versions, which no work would free.
	excess := min(r.Garbage, r.Files-r.recent)
	share := float64(excess) / float64(max(r.garbageLimit(), 1))
	return min(max((share-calmShare)/(urgentShare-calmShare), 0), 1)
}

// Freeable returns the garbage that operators are told of. Garbage falls only when the reclaimer has merged the whole
// store. Until then it includes what Pebble's own merges have freed, and can be many times the size of the files.
func (r *Garbage) Freeable() int64 { return max(min(r.Garbage, r.Files-r.Retained), 0) }

// LastingPinned returns Pinned, once it has lasted for pinnedPatience.
func (r *Garbage) LastingPinned() int64 {
	if r.At-r.pinnedSince < pinnedPatience {
		return 0
	}
	return r.Pinned
}
