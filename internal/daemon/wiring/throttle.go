package wiring

import (
	"context"
	"slices"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/platform"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/storage/store"
)

// truncateStep is how much space is freed at a time, in bytes.
const truncateStep = 1 << 20

// throttledFS is a file system for one store. Writing tables, reading them for compactions and removing
// them pause while writers wait.
//
// A goroutine that writes a table computes for as long as the Go runtime lets it, 10 ms and more.
// Two of them occupy both processors of a small machine. Each step of a client's write would then
// wait for a processor, and so would the network poller.
type throttledFS struct {
	vfs.FS
	flushing func() *throttle.Work // for one flush
	merging  *throttle.Work        // shared by all compactions
	removing *throttle.Work        // for the removal of tables
}

// Unwrap implements vfs.FS. Through it the store finds the real disk, whose inodes it counts.
func (fs throttledFS) Unwrap() vfs.FS { return fs.FS }

// throttle returns fs with pauses, for one store.
func (d *compactionDebt) throttle(fs vfs.FS) vfs.FS {
	return throttledFS{
		FS:       fs,
		flushing: func() *throttle.Work { return d.writers.UrgentWork(throttle.Flushes, d.urgency(&d.flushes)) },
		merging:  d.writers.UrgentWork(throttle.Merges, d.urgency(&d.merges)),
		removing: d.writers.UrgentWork(throttle.Removals, d.urgency(&d.removals)),
	}
}

// Create creates a file. Writes to a table are throttled, as a compaction or else as a flush.
func (fs throttledFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil || !store.IsDataFile(name) {
		return f, err
	}
	if category == store.MergeCategory {
		return &throttledTable{File: f, work: fs.merging}, nil
	}
	return &throttledTable{File: f, work: fs.flushing()}, nil
}

// Open opens a file, and throttles sequential reads. Pebble announces those only for compactions; see store.Options.
func (fs throttledFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, options...)
	if err != nil || !slices.Contains(options, vfs.SequentialReadsOption) {
		return f, err
	}
	return &throttledTable{File: f, work: fs.merging}, nil
}

// Remove implements vfs.FS. While a file system frees the space of a large file, a sync of the log waits (5 ms for 16
// MiB on ext4). So Remove first removes the name of a table and then frees its space piece by piece.
func (fs throttledFS) Remove(name string) error {
	if !store.IsDataFile(name) {
		return fs.FS.Remove(name)
	}
	fs.removing.Begin()
	defer fs.removing.Pause(context.Background())
	if info, err := fs.Stat(name); err != nil || info.Size() <= truncateStep {
		return fs.FS.Remove(name)
	}
	f, err := fs.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return fs.FS.Remove(name)
	}
	defer f.Close()
	if err := fs.FS.Remove(name); err != nil {
		return err
	}
	fs.free(f)
	return nil
}

// free truncates a removed file step by step, with pauses. It does nothing if the file has another hard link,
// as in a checkpoint. The steps end at block boundaries, because the file system would have to write the rest
// of a partial block.
func (fs throttledFS) free(f vfs.File) {
	fd := platform.Descriptor(f.Fd())
	whole := platform.UnlinkedSize(fd)
	for size := (whole - 1) &^ (truncateStep - 1); size > 0 && syscall.Ftruncate(fd, size) == nil; size -= truncateStep {
		fs.removing.Pause(context.Background())
	}
}

// throttledTable is a table that is being written, or read for a compaction.
type throttledTable struct {
	vfs.File
	work *throttle.Work
}

// Write writes, and then pauses if writers wait and a pause is due.
func (t *throttledTable) Write(p []byte) (int, error) {
	n, err := t.File.Write(p)
	t.work.Pause(context.Background())
	return n, err
}

// ReadAt reads, and then pauses if writers wait and a pause is due.
func (t *throttledTable) ReadAt(p []byte, at int64) (int, error) {
	n, err := t.File.ReadAt(p, at)
	t.work.Pause(context.Background())
	return n, err
}
