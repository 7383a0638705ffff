package admission

import (
	"time"

	"holdfast/internal/state/command"
)

// work is the time for which a write occupies the log and the applier. It only has to be right within a small factor.
type work = time.Duration

const (
	byteWork      work = 5 * time.Nanosecond
	recordWork    work = 250 * time.Nanosecond // of one step of a scan
	operationWork work = 5 * time.Microsecond

	// maxSmallWork is the most work of a small write: a value of 24 KiB, two dozen operations, or a scan of a few
	// hundred short keys.
	maxSmallWork work = 128 * time.Microsecond

	// A scan in the costly lane is expected to take as long as the last ones of its connection, but at least
	// minScanWork. That bounds the number of scans in the log when they suddenly become expensive.
	minScanWork work = 200 * time.Microsecond
	// firstScanWork is the least that is expected of a connection whose scans have not been timed yet.
	firstScanWork work = 5 * time.Millisecond
)

// knownWork returns the work of a write of size bytes, without that of its scans.
func knownWork(d *command.Demand, size int) work {
	return work(size)*byteWork + work(max(d.Operations, 1))*operationWork
}

// readWork returns the work of a scan that steps over so many records and bytes.
func readWork(records, bytes int) work { return work(records)*recordWork + work(bytes)*byteWork }

// average adds a sample to a moving average.
func average(old, sample work) work { return old + (sample-old)/4 }
