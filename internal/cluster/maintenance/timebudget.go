package maintenance

import "time"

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
