// Package parallel does the same work for several items at once.
package parallel

import "sync"

// Each calls do for every item and its index, each call in its own goroutine, and waits for all calls to return.
func Each[T any](items []T, do func(i int, item T)) {
	var calls sync.WaitGroup
	for i, item := range items {
		calls.Go(func() { do(i, item) })
	}
	calls.Wait()
}
