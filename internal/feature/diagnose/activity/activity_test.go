package activity

import (
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/internal/state/command"
)

func point(key string) command.Interval {
	return command.Interval{Shape: command.Point, Start: []byte(key)}
}

// Few reads are all kept. Many keep their total and about their shares, and the memory stays bounded.
func TestReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Reads
		for _, perSecond := range []int{5, 200} {
			began := time.Now()
			for range 300 {
				for i := range perSecond {
					r.Add(point(fmt.Sprint(i%5)), 1)
				}
				time.Sleep(time.Second)
			}
			reads, ofKey := r.Since(began), 0.0
			for _, read := range reads {
				if string(read.Interval.Start) == "0" {
					ofKey += read.Weight
				}
			}
			want := float64(perSecond * 60)
			if len(reads) > maxReads || math.Abs(ofKey-want) > want/4 || perSecond == 5 && len(reads) != 1500 {
				t.Errorf("%d reads stand for %v of a key, want %v", len(reads), ofKey, want)
			}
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
	if call, _ := s.EndPeriod(); call.Took != 99*time.Millisecond {
		t.Errorf("the slowest call of the period is %v", call)
	}
	note(85)
	calls := s.Calls()
	if len(calls) != slowCalls || calls[0].Took != 99*time.Millisecond || calls[15].Took != 85*time.Millisecond {
		t.Errorf("%d calls: %v", len(calls), calls)
	}
	for range slowPeriods - 1 {
		s.EndPeriod()
	}
	if calls := s.Calls(); len(calls) != 1 {
		t.Errorf("%d calls after %d periods, want 1", len(calls), slowPeriods)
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
