package admission

import (
	"time"

	"holdfast/internal/state/command"
)

// work is the time for which a write occupies the log and the applier. It only has to be right within a small factor.
type work = time.Duration

const (
	byteWork      work = 5 * time.Nanosecond
	operationWork work = 5 * time.Microsecond

	// maxSmallWork is the most work of a small write: a value of 24 KiB, or two dozen operations.
	maxSmallWork work = 128 * time.Microsecond

	// A scan is expected to take as long as the last scans of its connection, but at least minScanWork. That bounds
	// the number of scans in the log when they suddenly become expensive.
	minScanWork work = 200 * time.Microsecond
	// firstScanWork is the least that is expected of a connection whose scans have not been timed yet.
	firstScanWork work = 5 * time.Millisecond
)

// knownWork returns the work of a write of size bytes, without that of its scans.
func knownWork(d *command.Demand, size int) work {
	return work(size)*byteWork + work(max(d.Operations, 1))*operationWork
}

// average adds a sample to a moving average.
func average(old, sample work) work { return old + (sample-old)/4 }
