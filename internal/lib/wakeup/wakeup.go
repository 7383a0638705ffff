// Package wakeup wakes a goroutine that waits for work on a channel.
package wakeup

// Signal wakes the receiver of c and never blocks. With a capacity of one, c keeps one signal for a receiver that is
// busy, and further signals are merged with it.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Clear takes a pending signal out of c, if there is one.
func Clear(c <-chan struct{}) {
	select {
	case <-c:
	default:
	}
}
