package store

import (
	"errors"
	"fmt"
	"io"
	"runtime"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/wakeup"
)

// guardedFS is the file system that Pebble uses. It works around three properties of Pebble.
//
// Pebble panics if the sync of a directory fails, sometimes on its own goroutines, which would end
// the process. guardedFS reports such a failure like Pebble's other fatal failures.
//
// Pebble's markers are empty files whose names say which manifest is current. Pebble creates the manifest and the new
// marker, removes the old marker, and syncs the directory once, at the end. On a file system where each entry of a
// directory may survive a power cut alone, a power cut before that sync may leave a marker without its manifest, or no
// marker. So guardedFS syncs the directory before a marker is created, and before one is removed.
//
// Pebble retries a failed flush or compaction at once, for as long as the store is open, although nothing will use the
// result. So guardedFS creates no table in a failed store: Create blocks until the store is being closed.
//
// It is used by pointer. Pebble compares file systems with == when it ingests tables, and that would
// panic for a value with a file system that is not comparable.
type guardedFS struct {
	vfs.FS
	monitor *monitor
}

// Open implements vfs.FS. It presents Pebble's OPTIONS files as empty. Pebble reads them only to
// refuse other settings, and our format fixes the settings that matter. The files have no checksum,
// so any damaged byte in them could prevent the opening of an intact store.
//
// It does the same for the files of Pebble's WAL, which never have a record (S3). They only get an end
// mark, and in an encrypted store a header. A power cut may tear both, which Pebble would take for damage.
func (g *guardedFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if strings.HasPrefix(g.PathBase(name), "OPTIONS-") || strings.HasSuffix(name, ".log") {
		return vfs.NewMemFile(nil), nil
	}
	if isBlob(name) {
		return g.openBlob(name, opts)
	}
	return g.openCounting(name, opts)
}

// Lock implements vfs.FS. A store on a read-only volume needs no lock of its own, because Pebble cannot change it.
func (g *guardedFS) Lock(name string) (io.Closer, error) {
	lock, err := g.FS.Lock(name)
	if errors.Is(err, syscall.EROFS) {
		return io.NopCloser(nil), nil
	}
	return lock, err
}

// OpenDir implements vfs.FS.
func (g *guardedFS) OpenDir(name string) (vfs.File, error) {
	f, err := g.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return guardedDir{f, name, g.monitor}, nil
}

// MergeCategory is Pebble's write category for tables that a compaction creates.
const MergeCategory = "pebble-compaction"

// Create implements vfs.FS. Pebble retries a failed flush or compaction at once, so in a failed store the creation of a
// table blocks until Close. With Options.Postpone, the output of a compaction fails with ErrNoRoom before it fills the
// disk, and the next one waits first. A manifest refuses writes after its first error.
func (g *guardedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if category == shrinkCategory {
		return g.createShrinkOutput(name)
	}
	if err := g.monitor.err(); err != nil && IsDataFile(name) {
		<-g.monitor.closing
		return nil, err
	}
	fs := g.FS
	if r := &g.monitor.disk; category == MergeCategory && r.postpone != nil {
		var err error
		if fs, err = r.mergeFS(g.FS, g.monitor.closing); err != nil {
			return nil, err
		}
	}
	if err := g.beforeMarker(name); err != nil {
		return nil, err
	}
	f, err := fs.Create(name, category)
	if err == nil && strings.HasPrefix(g.PathBase(name), "MANIFEST-") {
		f = &guardedManifest{File: f}
	} else if err == nil && IsDataFile(name) {
		f = g.monitor.newOutput(f, name, category)
	}
	return f, err
}

// guardedManifest accepts no more data once a write or a sync of the manifest has failed. A record whose sync failed
// may be lost even if later syncs succeed. Further records behind it would turn a torn end into a gap in the middle.
type guardedManifest struct {
	vfs.File
	err error // the first failure; Pebble writes and syncs under one lock
}

// Write implements vfs.File.
func (m *guardedManifest) Write(p []byte) (n int, err error) {
	if m.err != nil {
		return 0, m.err
	}
	n, m.err = m.File.Write(p)
	return n, m.err
}

// Sync implements vfs.File.
func (m *guardedManifest) Sync() error {
	if m.err == nil {
		m.err = m.File.Sync()
	}
	return m.err
}

// Remove implements vfs.FS.
func (g *guardedFS) Remove(name string) error {
	if err := g.beforeMarker(name); err != nil {
		return err
	}
	return g.FS.Remove(name)
}

// beforeMarker syncs the directory if name is one of Pebble's marker files, which name the current manifest. Otherwise
// a power cut could leave a new marker without its manifest, or no marker at all.
func (g *guardedFS) beforeMarker(name string) error {
	if !strings.HasPrefix(g.PathBase(name), "marker.") {
		return nil
	}
	d, err := g.OpenDir(g.PathDir(name))
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

type guardedDir struct {
	vfs.File
	name    string
	monitor *monitor
}

// Sync implements vfs.File. A failure is fatal for the store, and Sync then does not return.
func (d guardedDir) Sync() error {
	if err := d.File.Sync(); err != nil {
		d.monitor.fatal(fmt.Errorf("sync the directory %s: %w", d.name, err))
	}
	return nil
}

// fatal reports a failure after which Pebble's state is inconsistent, and does not return. On a goroutine of Pebble it
// ends that goroutine with its deferred calls, so that locks are released and nothing more is done. On any other
// goroutine it panics with a Failure, which the machine and Open recover.
func (a *monitor) fatal(err error) {
	if onPebbleGoroutine() {
		a.cannotClose.Store(true)
		a.fail(err)
		wakeup.Signal(a.shrinker.progress) // a copy may have ended with this goroutine
		runtime.Goexit()
	}
	a.fail(err)
	panic(Failure{err})
}
