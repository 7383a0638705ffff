package node

import (
	"math"
	"testing"
	"time"

	"holdfast/internal/state/mvcc"
)

// The urgency follows the part of its limit that garbage takes, and nothing else.
func TestUrgency(t *testing.T) {
	for _, c := range []struct {
		name           string
		files, garbage int64
		short          bool
		want           float64
	}{
		{"little garbage", 850, 50, false, 0},
		{"a quarter of the limit", 1050, 250, false, 0.33},
		{"half of the limit", 1300, 500, false, 1},
		{"garbage that compresses well", 500, 900, false, 0},
		{"space that no work would free", 2000, 0, false, 0},
		{"a disk that is short of space", 850, 50, true, 1},
	} {
		space := mvcc.Space{Retained: 800, Files: c.files, Garbage: c.garbage}
		r := spaceReading{Space: space, slack: 200, short: c.short}
		if r.follow(new(spaceReading)); math.Abs(r.urgency()-c.want) > 0.01 {
			t.Errorf("%s: the urgency is %v", c.name, r.urgency())
		}
	}
}

// A large compaction does not delay writes at first. Its garbage is urgent long before five minutes have passed.
func TestUrgencyAfterCompaction(t *testing.T) {
	last := &spaceReading{Space: mvcc.Space{Retained: 10_000, Files: 10_000}, recent: 10_000}
	for want, at := range []time.Duration{time.Hour, time.Hour + time.Minute} {
		r := &spaceReading{Space: mvcc.Space{Retained: 1000, Files: 10_000, Garbage: 9000}, slack: 200, at: at}
		if r.follow(last); r.urgency() != float64(want) {
			t.Errorf("at %v the urgency is %v", at, r.urgency())
		}
		last = r
	}
}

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

// No more garbage is reported than the files have room for.
func TestFreeable(t *testing.T) {
	for files, want := range map[int64]int64{50: 0, 220: 120, 5000: 1600} {
		r := spaceReading{Space: mvcc.Space{Files: files, Retained: 100, Garbage: 1600}}
		if got := r.freeable(); got != want {
			t.Errorf("%+v: %d bytes can be freed, want %d", r.Space, got, want)
		}
	}
}
