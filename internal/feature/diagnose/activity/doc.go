// Package activity remembers what a member was busy with: a sample of the reads of the last minutes,
// the slowest calls, and histograms of durations. Package record keeps the past.
//
// Invariants:
//
//	L1  Counting costs a call some nanoseconds. What takes longer is done for few calls a second.
//	L2  The memory is bounded: about 1 MB, and 5 MB at most, where keys are long.
//
// Use: call Reads.Observe, Slow.Observe and Durations.Observe for each call. One goroutine calls Tick once a
// second.
package activity
