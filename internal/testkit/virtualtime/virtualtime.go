// Package virtualtime tells whether a goroutine runs in the virtual time of testing/synctest.
package virtualtime

import "time"

// Active reports whether the calling goroutine runs in virtual time.
func Active() bool {
	// Package synctest has no such function. But only a bubble's clock lacks the monotonic reading, which Round
	// strips and == compares.
	now := time.Now()
	return now == now.Round(0)
}
