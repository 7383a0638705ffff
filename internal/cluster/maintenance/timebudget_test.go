package maintenance

import (
	"testing"
	"time"
)

// The reclaimer may work for some seconds at once. Then it keeps to its share, and no pause is long.
func TestTimeBudget(t *testing.T) {
	var b timeBudget
	now := time.Hour
	steps := []struct{ work, pause time.Duration }{
		{6000, 0}, {500, 13_500}, {500, 19_500}, {600_000, 30_000}, {500, 19_500},
	}
	for _, c := range steps {
		pause := b.spend(now, now+c.work*time.Millisecond)
		if now += c.work*time.Millisecond + pause; pause != c.pause*time.Millisecond {
			t.Errorf("%d ms of work are followed by a pause of %v", c.work, pause)
		}
	}
}
