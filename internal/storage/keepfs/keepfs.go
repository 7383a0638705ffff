// Package keepfs is a file system that writes a member's files back after another program, such as a clean-up job, has
// deleted them. It holds each file open, so the content outlives the name.
//
// Invariants:
//
//	K1  When Check returns nil, every kept file has its name and all that was written to it, and open files write there.
//	K2  A file that is removed or renamed through the FS never comes back.
//	K3  An interrupted or failed Check never leaves a log that opens but lacks its newest segments.
//	K4  Check fails, and writes nothing back, once a pinned directory (package pinfs) was moved, deleted or replaced.
//	K5  After Check has failed, the log takes no more writes. The store does, so that it can be flushed.
//	K6  When Check returns nil, the files that it has written back survive a power cut.
//
// Use: call Keep for a directory before its files are opened, change them only through the FS, and call Check often.
package keepfs

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"holdfast/internal/lib/lazy"
	"holdfast/internal/storage/datadir"
)

// logOrStore matches the names of the files that make up a log or a store.
var logOrStore = lazy.Regexp(`^([0-9a-f]{16}\.(log|spare)|\d+\.(sst|blob)|MANIFEST-\d+|marker\..*\d)$`)

// needed reports whether a member needs the file with this name, now or at its next start.
func needed(name string) bool { return logOrStore().MatchString(name) || datadir.IsNeededMarker(name) }

// FS is a file system with directories whose files are kept.
type FS struct {
	vfs.FS
	log     *zap.Logger
	maxOpen int

	mu      sync.Mutex
	dirs    map[string]bool
	files   map[string]*kept
	writers map[*writer]string // with the names of their files
	writing sync.RWMutex       // shared by writes and syncs, and exclusive while files are written back; taken after mu
	err     error              // the first failure of Check; set under both locks
}

// kept is a file that must not disappear.
type kept struct {
	file    vfs.File    // nil if it could not be held open
	written os.FileInfo // of file, if this process has had it open for writing; else nil
	size    int64       // when it was last seen; no kept file ever shrinks
}

// New returns a file system that holds about maxOpen files open. It only notices the loss of further tables.
func New(disk vfs.FS, log *zap.Logger, maxOpen int) *FS {
	return &FS{FS: disk, log: log, maxOpen: maxOpen,
		dirs: map[string]bool{}, files: map[string]*kept{}, writers: map[*writer]string{}}
}

// Keep keeps the present and future files of dir, which nobody may change meanwhile.
// A directory that cannot be read is left to its owner to report.
func (fs *FS) Keep(dir string) {
	fs.mu.Lock()
	_ = fs.FS.Remove(filepath.Join(dir, tmpName)) // left by a crash
	fs.dirs[filepath.Clean(dir)] = true
	fs.mu.Unlock()
	names, _ := fs.List(dir)
	for _, name := range names {
		_ = fs.keep(filepath.Join(dir, name), nil)
	}
}

// keep holds the file name open, unless its creation has failed with err. It returns err.
func (fs *FS) keep(name string, err error) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	wanted := fs.dirs[filepath.Dir(name)] && needed(filepath.Base(name))
	if err != nil || !wanted || fs.files[name] != nil {
		return err
	}
	k := &kept{}
	if kind := filepath.Ext(name); len(fs.files) < fs.maxOpen || kind != ".sst" && kind != ".blob" {
		k.file, _ = fs.FS.Open(name)
	}
	if k.file != nil && slices.Contains(slices.Collect(maps.Values(fs.writers)), name) {
		k.written, _ = k.file.Stat()
	}
	fs.files[name] = k
	fs.lost(name) // records the size
	return nil
}

// Forget stops keeping a file, or a directory with all that is below it. The empty path stands for everything.
func (fs *FS) Forget(path string) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	below := path + string(filepath.Separator)
	within := func(name string) bool { return path == "" || name == path || strings.HasPrefix(name, below) }
	maps.DeleteFunc(fs.dirs, func(dir string, _ bool) bool { return within(dir) })
	for name, k := range fs.files {
		if within(name) {
			if k.file != nil {
				_ = k.file.Close()
			}
			delete(fs.files, name)
		}
	}
}

// Unwrap implements vfs.FS.
func (fs *FS) Unwrap() vfs.FS { return fs.FS }

// Open implements vfs.FS.
func (fs *FS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	fs.ensure(name)
	return fs.FS.Open(name, options...)
}

// Stat implements vfs.FS.
func (fs *FS) Stat(name string) (vfs.FileInfo, error) {
	fs.ensure(name)
	return fs.FS.Stat(name)
}

// Create implements vfs.FS.
func (fs *FS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	fs.Forget(name)
	fs.renameWriters(name, "")
	f, err := fs.FS.Create(name, category)
	return fs.newWriter(name, f), fs.keep(name, err)
}

// OpenReadWrite implements vfs.FS. An overlay file system may give the file another inode, so it is opened anew.
func (fs *FS) OpenReadWrite(name string, category vfs.DiskWriteCategory, options ...vfs.OpenOption) (vfs.File, error) {
	fs.ensure(name)
	fs.Forget(name)
	f, err := fs.FS.OpenReadWrite(name, category, options...)
	return fs.newWriter(name, f), fs.keep(name, err)
}

// Link implements vfs.FS.
func (fs *FS) Link(from, to string) error {
	fs.ensure(from)
	return fs.keep(to, fs.FS.Link(from, to))
}

// Rename implements vfs.FS.
func (fs *FS) Rename(from, to string) error {
	fs.ensure(from)
	fs.Forget(from)
	fs.Forget(to)
	fs.renameWriters(to, "")
	fs.renameWriters(from, to)
	return fs.keep(to, fs.FS.Rename(from, to))
}

// Remove implements vfs.FS.
func (fs *FS) Remove(name string) error {
	fs.ensure(name)
	fs.Forget(name)
	fs.renameWriters(name, "")
	return fs.FS.Remove(name)
}

// RemoveAll implements vfs.FS.
func (fs *FS) RemoveAll(name string) error {
	fs.Forget(name)
	return fs.FS.RemoveAll(name)
}
