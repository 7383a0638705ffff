// Package namedfs makes every error of a file system name its file.
//
// Package os does that, but Pebble and Holdfast also make system calls of their own, such as fdatasync, and a program
// may bring another file system. Their errors would reach the operator as "input/output error" alone.
//
// Use: wrap the file system once, below all other wrappers.
package namedfs

import (
	"errors"
	"io"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// New returns a file system that is like fs, but whose errors are an *os.PathError or an *os.LinkError, or wrap one.
func New(fs vfs.FS) vfs.FS { return &fileSystem{fs} }

// isNamed reports whether err needs no name: it has one, or it is no failure.
func isNamed(err error) bool {
	if err == nil || err == io.EOF { //nolint:errorlint // readers compare io.EOF with ==, so it must stay as it is
		return true
	}
	_, onePath := errors.AsType[*os.PathError](err)
	_, twoPaths := errors.AsType[*os.LinkError](err)
	return onePath || twoPaths
}

// named returns the error of an operation on one file.
func named(op, path string, err error) error {
	if isNamed(err) {
		return err
	}
	return &os.PathError{Op: op, Path: path, Err: err}
}

// namedBoth returns the error of an operation with two names.
func namedBoth(op, from, to string, err error) error {
	if isNamed(err) {
		return err
	}
	return &os.LinkError{Op: op, Old: from, New: to, Err: err}
}

// opened returns the result of an operation that opens a file.
func opened(op, path string, f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, named(op, path, err)
	}
	return &file{f, path}, nil
}

// fileSystem implements vfs.FS.
type fileSystem struct{ vfs.FS }

func (fs *fileSystem) Unwrap() vfs.FS { return fs.FS }

func (fs *fileSystem) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	return opened("create", name, f, err)
}

func (fs *fileSystem) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, options...)
	return opened("open", name, f, err)
}

func (fs *fileSystem) OpenReadWrite(
	name string, category vfs.DiskWriteCategory, options ...vfs.OpenOption,
) (vfs.File, error) {
	f, err := fs.FS.OpenReadWrite(name, category, options...)
	return opened("open", name, f, err)
}

func (fs *fileSystem) OpenDir(name string) (vfs.File, error) {
	f, err := fs.FS.OpenDir(name)
	return opened("open", name, f, err)
}

func (fs *fileSystem) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.ReuseForWrite(from, to, category)
	return opened("reuse", to, f, namedBoth("reuse", from, to, err))
}

func (fs *fileSystem) Link(from, to string) error {
	return namedBoth("link", from, to, fs.FS.Link(from, to))
}

func (fs *fileSystem) Rename(from, to string) error {
	return namedBoth("rename", from, to, fs.FS.Rename(from, to))
}

func (fs *fileSystem) Remove(name string) error { return named("remove", name, fs.FS.Remove(name)) }

func (fs *fileSystem) RemoveAll(name string) error {
	return named("remove", name, fs.FS.RemoveAll(name))
}

func (fs *fileSystem) MkdirAll(dir string, mode os.FileMode) error {
	return named("mkdir", dir, fs.FS.MkdirAll(dir, mode))
}

func (fs *fileSystem) Lock(name string) (io.Closer, error) {
	lock, err := fs.FS.Lock(name)
	return lock, named("lock", name, err)
}

func (fs *fileSystem) List(dir string) ([]string, error) {
	names, err := fs.FS.List(dir)
	return names, named("list", dir, err)
}

func (fs *fileSystem) Stat(name string) (vfs.FileInfo, error) {
	info, err := fs.FS.Stat(name)
	return info, named("stat", name, err)
}

func (fs *fileSystem) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	usage, err := fs.FS.GetDiskUsage(path)
	return usage, named("statfs", path, err)
}

// file implements vfs.File. Like an os.File, it keeps the name with which it was opened.
type file struct {
	vfs.File
	path string
}

func (f *file) Read(p []byte) (int, error) {
	n, err := f.File.Read(p)
	return n, named("read", f.path, err)
}

func (f *file) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(p, offset)
	return n, named("read", f.path, err)
}

func (f *file) Write(p []byte) (int, error) {
	n, err := f.File.Write(p)
	return n, named("write", f.path, err)
}

func (f *file) WriteAt(p []byte, offset int64) (int, error) {
	n, err := f.File.WriteAt(p, offset)
	return n, named("write", f.path, err)
}

func (f *file) Preallocate(offset, length int64) error {
	return named("allocate", f.path, f.File.Preallocate(offset, length))
}

func (f *file) Prefetch(offset, length int64) error {
	return named("prefetch", f.path, f.File.Prefetch(offset, length))
}

func (f *file) Stat() (vfs.FileInfo, error) {
	info, err := f.File.Stat()
	return info, named("stat", f.path, err)
}

func (f *file) SyncTo(length int64) (bool, error) {
	whole, err := f.File.SyncTo(length)
	return whole, named("sync", f.path, err)
}

func (f *file) Sync() error     { return named("sync", f.path, f.File.Sync()) }
func (f *file) SyncData() error { return named("sync", f.path, f.File.SyncData()) }
func (f *file) Close() error    { return named("close", f.path, f.File.Close()) }
