package record

import "holdfast/internal/state/machine"

// A decline is how many keys some deletions have cost the store: the keys that they deleted, less all keys that were
// created between them. It tells a loss from routine. Locks and queues delete many keys too, but they create as many.
// Other deletions never add to a decline, so one program's loss does not make another program's routine an incident.
type decline struct {
	deleted     int64
	first, last int64 // creations.count at the first and at the last deletion
	lost        int64 // the largest decline of any part that was added, so later creations do not hide a loss
	stored      int64 // the most keys that the store had before any of the deletions
}

// A decline is a loss from a tenth of the store on, but the waiters of a lock or a short queue are none.
const (
	lossShare = 0.1
	minLoss   = 50
)

// add adds other deletions, which may be earlier or later.
func (d *decline) add(other decline) {
	switch {
	case other.deleted == 0:
	case d.deleted == 0:
		*d = other
	default:
		d.deleted += other.deleted
		d.first, d.last = min(d.first, other.first), max(d.last, other.last)
		d.lost = max(d.lost, other.lost, d.deleted-(d.last-d.first))
		d.stored = max(d.stored, other.stored)
	}
}

func (d *decline) isLoss() bool { return float64(d.lost) >= max(lossShare*float64(d.stored), minLoss) }

// creations counts new keys by the store's growth between two deletions, so that a put costs nothing.
type creations struct {
	count int64
	left  int64 // the store's keys after the last deletion
}

// declineOf takes the member's next deletion, and returns the decline of that deletion alone.
func (c *creations) declineOf(d machine.Deletion) decline {
	before := d.KeysLeft + d.Keys
	c.count += max(before-c.left, 0) // a member that catches up skips deletions
	c.left = d.KeysLeft
	return decline{deleted: d.Keys, first: c.count, last: c.count, lost: d.Keys, stored: before}
}
