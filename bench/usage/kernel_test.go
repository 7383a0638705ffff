package usage

import (
	"os"
	"runtime"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

// A sleep is one system call and one context switch. The counters include threads that begin after them.
func TestCounters(t *testing.T) {
	counters := map[string]func([]int) (*Counter, error){"switches": CountSwitches, "calls": CountSystemCalls}
	for name, begin := range counters {
		t.Run(name, func(t *testing.T) {
			c, err := begin([]int{os.Getpid()})
			if err != nil {
				t.Skipf("it needs the kernel's performance counters: %v", err)
			}
			defer c.Close()
			const threads, sleeps = 40, 50
			var sleepers sync.WaitGroup
			for range threads {
				sleepers.Go(func() {
					runtime.LockOSThread() // the thread ends with this goroutine
					for range sleeps {
						_ = unix.Nanosleep(&unix.Timespec{Nsec: 5e6}, nil) // a signal may shorten it
					}
				})
			}
			sleepers.Wait()
			if sum, err := c.Sum(); err != nil || sum < threads*sleeps {
				t.Errorf("%d sleeps are counted as %d events, %v", threads*sleeps, sum, err)
			}
		})
	}
}
