package month

import (
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/clock"
)

// Nearly all of a virtual day's CPU time goes into polling and syncs. This file makes those cheaper.

// tick is the shortest period of a member's tickers, and the interval of its heartbeats and its archive.
const tick = 5 * time.Second

// coarseClock leaves all periods above tick as they are.
type coarseClock struct{ clock.Clock }

func (c coarseClock) NewTicker(d time.Duration) clock.Timer { return c.Clock.NewTicker(max(d, tick)) }

// unsyncedDisk skips the syncs of new files and of directories. The test cuts no power.
type unsyncedDisk struct{ vfs.FS }

func (d unsyncedDisk) Unwrap() vfs.FS { return d.FS }

func (d unsyncedDisk) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return unsynced(d.FS.Create(name, category))
}

func (d unsyncedDisk) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	return unsynced(d.FS.OpenReadWrite(name, c, o...))
}

func (d unsyncedDisk) OpenDir(name string) (vfs.File, error) { return unsynced(d.FS.OpenDir(name)) }

func unsynced(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return unsyncedFile{f}, nil
}

type unsyncedFile struct{ vfs.File }

func (unsyncedFile) Sync() error     { return nil }
func (unsyncedFile) SyncData() error { return nil }

// tuneRuntime saves the time of waking a second thread at each tick, and of collecting a small heap often.
func tuneRuntime(t *testing.T) {
	processors, percent := runtime.GOMAXPROCS(1), debug.SetGCPercent(400)
	t.Cleanup(func() {
		runtime.GOMAXPROCS(processors)
		debug.SetGCPercent(percent)
	})
}
