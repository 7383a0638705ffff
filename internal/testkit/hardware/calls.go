package hardware

import "time"

// Call is a system call that HoldCalls holds.
type Call struct {
	Thread  uint32
	Args    [6]uint64
	Arrived time.Time
}

// DelaySyncs lets fsync and fdatasync wait before they begin. It applies to the same callers as HoldCalls.
func DelaySyncs(delay Latency) error {
	if delay == (Latency{}) {
		return nil
	}
	return HoldCalls(syncCalls, func(c Call) { SleepUntil(c.Arrived.Add(delay.Draw(nil))) })
}
