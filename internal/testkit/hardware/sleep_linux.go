package hardware

import (
	"time"

	"golang.org/x/sys/unix"
)

// SleepUntil waits until t. It leaves the last part to the kernel, because Go's timers are up to a millisecond late.
// It leaves the rest to Go, because a goroutine in a system call can keep others from running.
func SleepUntil(t time.Time) {
	time.Sleep(time.Until(t) - time.Millisecond)
	for left := time.Until(t); left > 0; left = time.Until(t) {
		_ = unix.Nanosleep(new(unix.NsecToTimespec(int64(left))), nil) // a signal may interrupt it
	}
}
