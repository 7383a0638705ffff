package record

import "math"

// A decline is how the store's number of keys has fallen during some removals. It tells a loss from routine: locks and
// queues delete many keys too, but the store shrinks only by their length.
type decline struct {
	most int64 // the highest number before any of the removals; 0 if there were none
	left int64 // the number after the last removal
}

// A decline is a loss from a tenth of the store on, but the waiters of a lock or a short queue are none.
const (
	lossShare = 0.1
	minLoss   = 50
)

// extend adds later removals.
func (d *decline) extend(later decline) {
	if later.most > 0 {
		d.most, d.left = max(d.most, later.most), later.left
	}
}

// threshold returns how many removals are a burst in a store of this size. It is infinite unless the store has lost
// that many.
func (d decline) threshold() float64 {
	least := max(lossShare*float64(d.most), minLoss)
	if float64(d.most-d.left) < least {
		return math.Inf(1)
	}
	return least
}
