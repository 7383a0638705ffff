package load

import "time"

// Tick is the resolution of a schedule. Operations are due at ticks, so that the generator wakes up
// 2,000 times a second instead of for each operation.
const Tick = 500 * time.Microsecond

// A Schedule has a number of operations per second at fixed times. A server that stalls does not
// delay them.
type Schedule struct {
	PerSecond int
}

// Due returns when the n-th operation is due, relative to the start.
func (s Schedule) Due(n int) time.Duration {
	return (time.Duration(n) * time.Second / time.Duration(s.PerSecond)).Truncate(Tick)
}

// Before returns the number of operations that are due before a time.
func (s Schedule) Before(moment time.Duration) int {
	n := int(moment * time.Duration(s.PerSecond) / time.Second)
	for n > 0 && s.Due(n-1) >= moment {
		n--
	}
	for s.Due(n) < moment {
		n++
	}
	return n
}
