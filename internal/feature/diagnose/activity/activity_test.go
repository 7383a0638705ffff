package activity

import (
	"fmt"
	"testing"
	"time"

	"holdfast/internal/state/command"
	"holdfast/internal/testkit/virtualtime"
)

func point(key string) command.Interval {
	return command.Interval{Shape: command.Point, Start: []byte(key)}
}

// Few reads are all kept. Of many, a sample is kept whose weights add up to about their number, and the
// memory stays bounded.
func TestReads(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	virtualtime.Test(t, func(t *testing.T) {
		var r Reads
		began := time.Now()
		second := func(reads int) {
			for i := range reads {
				r.Observe(point(fmt.Sprint(i % 10)))
			}
			time.Sleep(time.Second) // of the bubble
			r.Tick()
		}
		for range 10 {
			second(5)
		}
		if reads, from := r.Since(began); len(reads) != 50 || from != began {
			t.Errorf("%d of 50 reads, from %v", len(reads), from.Sub(began))
		}
		for range 60 {
			second(20_000)
		}
		middle := time.Now()
		for range 60 {
			second(20_000)
		}
		reads, _ := r.Since(middle)
		all := int64(0)
		for _, read := range reads {
			all += read.Weight
		}
		if all < 900_000 || all > 1_500_000 || len(reads) > 60*maxSamplesPerSecond*2 {
			t.Errorf("%d reads stand for %d, want about 1200000", len(reads), all)
		}
		for range 600 {
			second(20_000)
		}
		if n := len(r.mu.ring); n != maxSamples {
			t.Errorf("%d reads are kept, want %d", n, maxSamples)
		}
		for range 30 {
			second(1)
		}
		quiet := time.Now()
		second(5)
		if reads, _ := r.Since(quiet); len(reads) != 5 {
			t.Errorf("%d of 5 reads are kept after a busy time", len(reads))
		}
	})
}

// The slowest calls of the last minutes are kept, and older ones forgotten.
func TestSlow(t *testing.T) {
	var s Slow
	note := func(ms int) {
		if took := time.Duration(ms) * time.Millisecond; s.Qualifies(took) {
			s.Observe(Call{Took: took})
		}
	}
	for i := range 100 {
		note(i)
	}
	if s.Qualifies(50*time.Millisecond) || !s.Qualifies(90*time.Millisecond) {
		t.Error("the floor is not that of the slowest calls")
	}
	for range 60 {
		s.Tick()
	}
	note(85)
	calls := s.Calls()
	if len(calls) != slowCalls || calls[0].Took != 99*time.Millisecond || calls[15].Took != 85*time.Millisecond {
		t.Errorf("%d calls: %v", len(calls), calls)
	}
	for range 60 * (slowMinutes - 1) {
		s.Tick()
	}
	if calls := s.Calls(); len(calls) != 1 {
		t.Errorf("%d calls after %d minutes, want 1", len(calls), slowMinutes)
	}
}

// A quantile is at most a quarter above the right duration.
func TestQuantile(t *testing.T) {
	var d Durations
	d.Observe(time.Hour)
	before := d.Snapshot()
	for i := range 1000 {
		d.Observe(time.Duration(i+1) * 100 * time.Microsecond)
	}
	after := d.Snapshot()
	for part, want := range map[float64]time.Duration{0.5: 50 * time.Millisecond, 0.99: 99 * time.Millisecond, 0.001: 100 * time.Microsecond} {
		if got := after.Quantile(&before, part); got < want || got > want*5/4 {
			t.Errorf("%v: %v, want %v", part, got, want)
		}
	}
	if got := after.Quantile(&after, 0.5); got != 0 {
		t.Errorf("without calls: %v", got)
	}
	for us := range 100_000 {
		took := time.Duration(us) * time.Microsecond
		if step := bucketOf(took); took >= upperBound(step) || step > 0 && took < upperBound(step-1) {
			t.Fatalf("%v is in the step up to %v", took, upperBound(step))
		}
	}
}

func BenchmarkReads(b *testing.B) {
	var r Reads
	key := point("/registry/pods/default/one")
	r.mask.Store(1<<12 - 1)
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			r.Observe(key)
		}
	})
}
