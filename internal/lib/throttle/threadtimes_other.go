//go:build !linux

package throttle

import "time"

// threadTimes returns zeros, because only Linux reports how long threads wait for a processor.
func threadTimes() (running, waiting time.Duration) { return 0, 0 }
