package space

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
		f := Facts{Garbage: new(Garbage).Next(space, 50, 0), Disk: &Disk{Known: c.short, Free: 199, Reserve: 100}}
		if got := Decide(&f).Urgency; math.Abs(got-c.want) > 0.01 {
			t.Errorf("%s: the urgency is %v", c.name, got)
		}
	}
}

// A large compaction does not delay writes at first. Its garbage is urgent long before five minutes have passed.
func TestUrgencyAfterCompaction(t *testing.T) {
	last := &Garbage{Space: mvcc.Space{Retained: 10_000, Files: 10_000}, recent: 10_000}
	for want, at := range []time.Duration{time.Hour, time.Hour + time.Minute} {
		r := last.Next(mvcc.Space{Retained: 1000, Files: 10_000, Garbage: 9000}, 50, at)
		if r.urgency() != float64(want) {
			t.Errorf("at %v the urgency is %v", at, r.urgency())
		}
		last = r
	}
}

// No more garbage is reported than the files have room for.
func TestFreeable(t *testing.T) {
	for files, want := range map[int64]int64{50: 0, 220: 120, 5000: 1600} {
		r := Garbage{Space: mvcc.Space{Files: files, Retained: 100, Garbage: 1600}}
		if got := r.Freeable(); got != want {
			t.Errorf("%+v: %d bytes can be freed, want %d", r.Space, got, want)
		}
	}
}
