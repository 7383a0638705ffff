// Package abandon ends waits for work that cannot be interrupted.
//
// A goroutine that waits inside Pebble or in a system call heeds no context. After a failed flush, Pebble lets its
// writers wait for ever, and on a full disk until there is room. No list of such calls would stay complete. So one rule
// holds for all of them:
//
//	The owner of a store uses it only within Run, with a context that ends when the store fails or the owner is told
//	to stop.
//
// Abandoned work keeps its goroutine, its files and its locks, perhaps until the process ends. The caller must not
// touch anything that the work uses. That is safe for the data, because a store and a log survive a kill at any moment.
package abandon

import (
	"context"
	"time"
)

// Run calls work on another goroutine, and waits until it returns. Once ctx has ended, Run waits for at most grace, and
// then abandons the work. It reports whether the work has returned; only then may the caller read its results.
//
// If abandoned work returns after all, its goroutine calls late, which releases its results. late may be nil.
func Run(ctx context.Context, grace time.Duration, work, late func()) (returned bool) {
	// done has no buffer, so either Run receives from it or late is called, and never both.
	done, abandoned := make(chan struct{}), make(chan struct{})
	go func() {
		work()
		select {
		case done <- struct{}{}:
		case <-abandoned:
			if late != nil {
				late()
			}
		}
	}()
	select {
	case <-done:
		return true
	case <-ctx.Done():
	}
	limit := time.NewTimer(grace)
	defer limit.Stop()
	select {
	case <-done:
		return true
	case <-limit.C:
		close(abandoned)
		return false
	}
}
