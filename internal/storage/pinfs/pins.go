//go:build unix

package pinfs

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/platform"
)

// FS is the file system of the operating system, with pinned directories. It is safe for concurrent use.
type FS struct {
	mu struct {
		sync.Mutex                     // never held while the disk is read or written
		pins       map[string]*os.File // by their clean paths
		unsynced   string              // see SkipSyncs
	}
}

var _ directory.Pinner = (*FS)(nil)

// New returns a file system without pinned directories.
func New() *FS {
	fs := &FS{}
	fs.mu.pins = map[string]*os.File{}
	return fs
}

// Pin pins dir until it is unpinned, or removed or renamed through fs. A second call keeps the first directory.
func (fs *FS) Pin(dir string) error {
	dir = filepath.Clean(dir)
	handle, err := fs.OpenFile(dir, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if fs.mu.pins[dir] != nil {
		return handle.Close()
	}
	fs.mu.pins[dir] = handle
	return nil
}

// Unpin releases dir and the pinned directories below it.
func (fs *FS) Unpin(dir string) {
	dir = filepath.Clean(dir)
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for path, handle := range fs.mu.pins {
		if path == dir || strings.HasPrefix(path, dir+"/") {
			delete(fs.mu.pins, path)
			_ = handle.Close()
		}
	}
}

// Close releases all directories. Their paths stay pinned, so a late caller gets an error (P3).
func (fs *FS) Close() {
	for _, handle := range fs.pins() {
		_ = handle.Close()
	}
}

// pins returns a copy of the pinned directories. A member has about five.
func (fs *FS) pins() map[string]*os.File {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return maps.Clone(fs.mu.pins)
}

// CheckPins returns an error if the path of a pinned directory no longer leads to it.
func (fs *FS) CheckPins() error {
	pins := fs.pins()
	for _, path := range slices.Sorted(maps.Keys(pins)) { // a directory comes before those in it
		if err := checkPin(pins[path], place{name: path}); err != nil {
			return err
		}
	}
	return nil
}

// checkPin returns an error if a pinned directory is certainly not at p. A failure to look proves nothing.
func checkPin(handle *os.File, p place) error {
	found, err := p.stat()
	// The handle is read second. This process unpins a directory before it removes it. So if the handle is
	// still open, another program has made the change.
	pinned, pinErr := handle.Stat()
	if pinErr != nil {
		return nil
	}
	missing := errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR)
	if missing || err == nil && !platform.SameFile(found, pinned) {
		return fmt.Errorf("%s was deleted, moved or unmounted while the member ran, or another directory has "+
			"taken its place", handle.Name())
	}
	return nil
}

// place is a name relative to a pinned directory. Without a directory, the name is an ordinary path.
type place struct {
	dir  *os.File
	name string
}

// resolve returns the place of the contents of name. For a pinned directory, that is its own handle.
func (fs *FS) resolve(name string) place { return fs.resolveFrom(filepath.Clean(name), name) }

// resolveFrom returns name relative to the first pinned directory among dir and its parents.
func (fs *FS) resolveFrom(dir, name string) place {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for fs.mu.pins[dir] == nil {
		if dir == filepath.Dir(dir) {
			return place{name: name}
		}
		dir = filepath.Dir(dir)
	}
	relative, _ := filepath.Rel(dir, name) // cannot fail, because dir was cut from name
	return place{fs.mu.pins[dir], relative}
}

// resolveForChange returns the place of the directory entry name, if that may be changed (P2).
func (fs *FS) resolveForChange(name string) (place, error) {
	p := fs.resolveFrom(filepath.Dir(filepath.Clean(name)), name)
	if p.dir == nil {
		return p, nil
	}
	for path, handle := range fs.pins() {
		if filepath.Dir(path) != p.dir.Name() {
			continue
		}
		if err := checkPin(handle, place{p.dir, filepath.Base(path)}); err != nil {
			return place{}, err
		}
	}
	return p, nil
}

// call makes a system call at p, and repeats it if a signal interrupts it.
func (p place) call(do func(dir int, name string) error) error {
	if p.dir == nil {
		return uninterrupted(func() error { return do(unix.AT_FDCWD, p.name) })
	}
	return withDescriptor(p.dir, func(dir int) error { return do(dir, p.name) })
}

// withDescriptor makes a system call on f. A concurrent Close cannot give the descriptor to another file meanwhile.
func withDescriptor(f *os.File, do func(fd int) error) error {
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	closed := raw.Control(func(fd uintptr) {
		err = uninterrupted(func() error { return do(int(fd)) })
	})
	return cmp.Or(closed, err)
}

func uninterrupted(do func() error) error {
	for {
		if err := do(); err != unix.EINTR {
			return err
		}
	}
}
