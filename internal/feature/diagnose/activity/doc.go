// Package activity remembers what a member was busy with: a sample of the reads of the last minutes,
// the slowest calls, and histograms of durations. Package record keeps the past.
//
// Invariants:
//
//	L1  Counting costs a call some nanoseconds. What takes longer is done for few calls a second.
//	L2  The memory is bounded: about 1 MB, and 5 MB at most, where keys are long.
//
// Use: call Slow.Observe and Durations.Observe for each call, Reads.Add for each sampled read, and Slow.EndPeriod at
// the end of each period of the record.
package activity
