package wal

import (
	"runtime"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"holdfast/internal/lib/ident"
)

// uncachedLog returns a log on the real disk. The blocks of its segment are written, like those of a reused file, and
// are not in the page cache.
func uncachedLog(t testing.TB, segmentBytes int64) *Log {
	t.Helper()
	o, dir := Options{SegmentBytes: segmentBytes}, t.TempDir()
	must(t, Create(vfs.Default, dir, testID, ident.Position{}, o))
	l, err := Open(vfs.Default, dir, testID, Witness{}, o)
	must(t, err)
	t.Cleanup(func() { must(t, l.Close()) })
	must(t, fill(l.tail.file, l.end, l.tail.size))
	must(t, l.tail.file.Sync())
	l.tail.written = l.tail.size
	must(t, unix.Fadvise(int(l.tail.file.Fd()), 0, 0, unix.FADV_DONTNEED))
	return l
}

// An append does not wait until the kernel has read the block that it writes to.
func TestAppendsReadNothing(t *testing.T) {
	const appends = 100
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	l := uncachedLog(t, 1<<20)
	reading := 0
	for i := range uint64(appends) {
		var before, after unix.Rusage
		must(t, unix.Getrusage(unix.RUSAGE_THREAD, &before))
		must(t, l.Append(entriesOf(i+1, i+1, 1, 5000), nil))
		must(t, unix.Getrusage(unix.RUSAGE_THREAD, &after))
		if after.Inblock > before.Inblock {
			reading++
		}
	}
	// A few may read the program or the file's metadata. Larger pages or blocks than diskBlock are read once each.
	if reading > appends/2 {
		t.Errorf("%d of %d appends have read from the disk", reading, appends)
	}
}

// BenchmarkUncachedAppend appends and syncs entries of 5 kB in a segment that is not in the page cache.
func BenchmarkUncachedAppend(b *testing.B) {
	l := uncachedLog(b, int64(b.N+2)*2*diskBlock)
	b.ResetTimer()
	for i := range uint64(b.N) {
		must(b, l.Append(entriesOf(i+1, i+1, 1, 5000), nil))
		must(b, l.Sync())
	}
}
