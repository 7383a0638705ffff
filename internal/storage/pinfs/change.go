//go:build unix

package pinfs

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"holdfast/internal/lib/directory"
)

// Create implements vfs.FS. An existing file is removed and not truncated, because it may have a second name.
func (fs *FS) Create(name string, _ vfs.DiskWriteCategory) (vfs.File, error) {
	for {
		f, err := fs.open(name, os.O_RDWR|os.O_CREATE|os.O_EXCL)
		if !errors.Is(err, os.ErrExist) {
			return f, err
		}
		if err := ignoreMissing(fs.Remove(name)); err != nil {
			return nil, err
		}
	}
}

// OpenReadWrite implements vfs.FS.
func (fs *FS) OpenReadWrite(name string, _ vfs.DiskWriteCategory, options ...vfs.OpenOption) (vfs.File, error) {
	return fs.open(name, os.O_RDWR|os.O_CREATE, options...)
}

// ReuseForWrite implements vfs.FS.
func (fs *FS) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := fs.Rename(from, to); err != nil {
		return nil, err
	}
	return fs.OpenReadWrite(to, category)
}

// Lock implements vfs.FS. As in Pebble's file systems, the error for a lock that is taken is EAGAIN.
func (fs *FS) Lock(name string) (io.Closer, error) {
	lock, err := directory.Take(fs, filepath.Dir(name), filepath.Base(name))
	if errors.Is(err, directory.ErrHeld) || errors.Is(err, directory.ErrHeldHere) {
		err = fmt.Errorf("%w: %w", err, unix.EAGAIN)
	}
	return lock, err
}

// change makes a system call that changes the directory entry path.
func (fs *FS) change(op, path string, do func(dir int, name string) error) error {
	p, err := fs.resolveForChange(path)
	if err != nil {
		return err
	}
	return pathError(op, path, p.call(do))
}

// Chmod is like os.Chmod.
func (fs *FS) Chmod(path string, mode os.FileMode) error {
	return fs.change("chmod", path, func(dir int, name string) error {
		return unix.Fchmodat(dir, name, uint32(mode.Perm()), 0)
	})
}

// MkdirAll implements vfs.FS. It never creates a pinned directory again, because Stat finds even a deleted one.
func (fs *FS) MkdirAll(path string, mode os.FileMode) error {
	if info, err := fs.Stat(path); err == nil {
		if !info.IsDir() {
			return pathError("mkdir", path, unix.ENOTDIR)
		}
		return nil
	} else if !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if parent := filepath.Dir(path); parent != path {
		if err := fs.MkdirAll(parent, mode); err != nil {
			return err
		}
	}
	err := fs.change("mkdir", path, func(dir int, name string) error {
		return unix.Mkdirat(dir, name, uint32(mode.Perm()))
	})
	if info, statErr := fs.Stat(path); statErr == nil && info.IsDir() {
		return nil // even if another caller was faster
	}
	return err
}

// Link implements vfs.FS.
func (fs *FS) Link(from, to string) error {
	return fs.changeBoth("link", from, to, func(fromDir int, fromName string, toDir int, toName string) error {
		return unix.Linkat(fromDir, fromName, toDir, toName, 0)
	})
}

// Rename implements vfs.FS.
func (fs *FS) Rename(from, to string) error {
	return fs.changeBoth("rename", from, to, func(fromDir int, fromName string, toDir int, toName string) error {
		fs.Unpin(from) // first, so that checkPin does not take the move for another program's
		return unix.Renameat(fromDir, fromName, toDir, toName)
	})
}

// changeBoth is change for a system call with two names.
func (fs *FS) changeBoth(op, from, to string, do func(int, string, int, string) error) error {
	source, sourceErr := fs.resolveForChange(from)
	target, targetErr := fs.resolveForChange(to)
	if err := cmp.Or(sourceErr, targetErr); err != nil {
		return err
	}
	err := source.call(func(fromDir int, fromName string) error {
		return target.call(func(toDir int, toName string) error { return do(fromDir, fromName, toDir, toName) })
	})
	if err != nil {
		return &os.LinkError{Op: op, Old: from, New: to, Err: err}
	}
	return nil
}

// Remove implements vfs.FS.
func (fs *FS) Remove(path string) error {
	return fs.change("remove", path, func(dir int, name string) error {
		fs.Unpin(path) // first, as in Rename
		return removeAt(dir, name)
	})
}

// removeAt removes a file, a link or an empty directory.
func removeAt(dir int, name string) error {
	asFile := unix.Unlinkat(dir, name, 0)
	if asFile == nil {
		return nil
	}
	if asDir := unix.Unlinkat(dir, name, unix.AT_REMOVEDIR); asDir != unix.ENOTDIR {
		return asDir
	}
	return asFile
}

// RemoveAll implements vfs.FS.
func (fs *FS) RemoveAll(path string) error {
	p, err := fs.resolveForChange(path)
	if err != nil {
		return err
	}
	fs.Unpin(path)
	return p.removeAll(path)
}

// removeAll removes p and all that is below it. Errors call it path.
func (p place) removeAll(path string) error {
	failure := ignoreMissing(p.call(removeAt))
	if failure == nil {
		return nil
	}
	// The entries are removed through a handle of their own directory, and links are not followed. So nothing
	// outside of the tree is removed, even if the tree is moved meanwhile.
	dir, err := p.open(path, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if errors.Is(err, unix.ENOTDIR) {
		return pathError("remove", path, failure)
	} else if err != nil {
		return ignoreMissing(err)
	}
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	for _, name := range names {
		err = cmp.Or(err, place{dir, name}.removeAll(filepath.Join(path, name)))
	}
	return ignoreMissing(cmp.Or(err, pathError("remove", path, p.call(removeAt))))
}

func ignoreMissing(err error) error {
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}
