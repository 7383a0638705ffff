package throttle

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/internal/testkit/virtualtime"
)

// A shortage begins and ends at its limits, and is measured only on request.
func TestShortage(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		type sums struct{ running, waiting time.Duration }
		readings := make(chan sums, 2)
		s := NewShortage()
		s.times = func() (running, waiting time.Duration) {
			r := <-readings
			return r.running, r.waiting
		}
		go s.Run(t.Context())
		last := false
		for _, c := range []struct {
			name          string
			before, after sums
			want          bool
		}{
			{"more waiting than running", sums{1000, 0}, sums{1010, 11}, true},
			{"some relief", sums{}, sums{10, 6}, true},
			{"half as much waiting", sums{}, sums{10, 5}, false},
			{"as much waiting as running", sums{0, 1000}, sums{10, 1010}, false},
			{"a thread has ended", sums{1000, 10}, sums{500, 5}, false},
			{"the system keeps no times", sums{}, sums{}, false},
		} {
			readings <- c.before
			readings <- c.after
			if time.Sleep(time.Minute); len(readings) != 2 {
				t.Fatal("the times were read without a request")
			}
			if s.Short() != last {
				t.Errorf("%s: the answer is not that of the last measurement", c.name)
			}
			time.Sleep(shortageWindow)
			synctest.Wait()
			if last = s.short.Load(); last != c.want {
				t.Errorf("%s: short is %v", c.name, last)
			}
		}
	})
}

// Each thread has waited for a processor at least once, when it was created.
func TestThreadTimes(t *testing.T) {
	_, err := os.Stat("/proc/self/schedstat")
	if running, waiting := threadTimes(); (running > 0) != (err == nil) || (waiting > 0) != (err == nil) {
		t.Errorf("the threads have run for %v and waited for %v; /proc/self/schedstat: %v", running, waiting, err)
	}
}
