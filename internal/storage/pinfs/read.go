//go:build unix

package pinfs

import (
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// pathError gives the error of a system call the form that package os gives it, with the caller's name of the file.
func pathError(op, name string, err error) error {
	if err == nil {
		return nil
	}
	return &os.PathError{Op: op, Path: name, Err: err}
}

// OpenFile is like os.OpenFile.
func (fs *FS) OpenFile(name string, flag int, mode os.FileMode) (*os.File, error) {
	if flag&(os.O_WRONLY|os.O_RDWR|os.O_CREATE) == 0 {
		return fs.resolve(name).open(name, flag, mode)
	}
	p, err := fs.resolveForChange(name)
	if err != nil {
		return nil, err
	}
	return p.open(name, flag, mode)
}

// open opens the file at p. Errors call it path.
func (p place) open(path string, flag int, mode os.FileMode) (*os.File, error) {
	var fd int
	err := p.call(func(dir int, name string) (err error) {
		fd, err = unix.Openat(dir, name, flag|unix.O_CLOEXEC, uint32(mode.Perm()))
		return err
	})
	if err != nil {
		return nil, pathError("open", path, err)
	}
	return os.NewFile(uintptr(fd), path), nil
}

func (fs *FS) open(name string, flag int, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.OpenFile(name, flag, 0o666)
	if err != nil {
		return nil, err
	}
	for _, o := range options {
		o.Apply(file{f})
	}
	if fs.skipsSyncs(name) {
		return unsyncedFile{file{f}}, nil
	}
	return file{f}, nil
}

// Open implements vfs.FS.
func (fs *FS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	return fs.open(name, os.O_RDONLY, options...)
}

// OpenDir implements vfs.FS.
func (fs *FS) OpenDir(name string) (vfs.File, error) { return fs.open(name, os.O_RDONLY) }

// List implements vfs.FS.
func (fs *FS) List(dir string) ([]string, error) {
	f, err := fs.OpenFile(dir, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.Readdirnames(-1)
}

// Stat implements vfs.FS.
func (fs *FS) Stat(name string) (vfs.FileInfo, error) {
	info, err := fs.resolve(name).stat()
	if err != nil {
		return nil, pathError("stat", name, err)
	}
	info.name = filepath.Base(name)
	return info, nil
}

func (p place) stat() (*fileInfo, error) {
	info := &fileInfo{}
	return info, p.call(func(dir int, name string) error { return unix.Fstatat(dir, name, &info.stat, 0) })
}

// GetDiskUsage implements vfs.FS.
func (fs *FS) GetDiskUsage(path string) (_ vfs.DiskUsage, err error) {
	p := fs.resolve(path)
	if p.dir == nil {
		return vfs.Default.GetDiskUsage(path)
	}
	f := p.dir
	if p.name != "." { // it may be on another disk
		if f, err = p.open(path, os.O_RDONLY, 0); err != nil {
			return vfs.DiskUsage{}, err
		}
		defer f.Close()
	}
	var s unix.Statfs_t
	if err := withDescriptor(f, func(fd int) error { return unix.Fstatfs(fd, &s) }); err != nil {
		return vfs.DiskUsage{}, pathError("statfs", path, err)
	}
	block := blockBytes(&s)
	return vfs.DiskUsage{
		AvailBytes: block * uint64(s.Bavail),
		TotalBytes: block * s.Blocks,
		UsedBytes:  block * (s.Blocks - s.Bfree),
	}, nil
}

// PathBase implements vfs.FS.
func (*FS) PathBase(path string) string { return filepath.Base(path) }

// PathJoin implements vfs.FS.
func (*FS) PathJoin(parts ...string) string { return filepath.Join(parts...) }

// PathDir implements vfs.FS.
func (*FS) PathDir(path string) string { return filepath.Dir(path) }

// Unwrap implements vfs.FS. It tells callers that the files are on the disk. FS does not embed vfs.Default, so that a
// method that Pebble adds cannot bypass the pins unnoticed.
func (*FS) Unwrap() vfs.FS { return vfs.Default }
