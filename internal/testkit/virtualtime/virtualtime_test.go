package virtualtime

import (
	"sync"
	"testing"
	"time"
)

// With the race detector, synctest.Test crashes here on two processors.
func TestTimersFireAtOnce(t *testing.T) {
	for range 50 {
		Test(t, func(t *testing.T) {
			began := time.Now()
			var all sync.WaitGroup
			for range 50 {
				all.Go(func() {
					for time.Since(began) < 100*time.Millisecond {
						<-time.NewTimer(0).C
						time.Sleep(time.Millisecond)
					}
				})
			}
			all.Wait()
			if took := time.Since(began); took != 100*time.Millisecond {
				t.Errorf("the test took %v of virtual time", took)
			}
		})
	}
}
