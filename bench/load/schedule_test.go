package load

import (
	"testing"
	"time"
)

// TestSchedule checks that a schedule keeps its rate for a quarter of an hour, and that every
// operation is due at the last tick before its exact time.
func TestSchedule(t *testing.T) {
	for _, perSecond := range []int{1, 7, 24, 500, 2600, 10_000} {
		s := Schedule{perSecond}
		if got := s.Before(15 * time.Minute); got != 900*perSecond {
			t.Errorf("%d a second: %d are due in 15 minutes", perSecond, got)
		}
		for n := range 3 * perSecond {
			due, exact := s.Due(n), time.Duration(n)*time.Second/time.Duration(perSecond)
			if due%Tick != 0 || due > exact || due <= exact-Tick {
				t.Fatalf("%d a second: operation %d is due at %v, and its share of the second begins at %v", perSecond, n, due, exact)
			}
			if before, then := s.Before(due), s.Before(due+1); before > n || then <= n {
				t.Fatalf("%d a second: operation %d is due at %v, when %d and then %d are due", perSecond, n, due, before, then)
			}
		}
	}
}
