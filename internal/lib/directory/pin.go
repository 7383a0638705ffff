package directory

import (
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Pinner is a file system that resolves names through open directories. Package pinfs implements it.
// The functions of this file find it below any wrappers. Without one, names are resolved by their paths.
type Pinner interface {
	Pin(dir string) error
	Unpin(dir string)
	CheckPins() error
	OpenFile(name string, flag int, mode os.FileMode) (*os.File, error)
	Chmod(name string, mode os.FileMode) error
}

// pinnerOf returns the Pinner that fs is or wraps, or nil.
func pinnerOf(fs vfs.FS) Pinner {
	for ; fs != nil; fs = fs.Unwrap() {
		if p, ok := fs.(Pinner); ok {
			return p
		}
	}
	return nil
}

// Pin makes the names below dir refer to the directory that is there now, whatever happens to its path.
func Pin(fs vfs.FS, dir string) error {
	if p := pinnerOf(fs); p != nil {
		return p.Pin(dir)
	}
	return nil
}

// Unpin undoes Pin for dir and the directories below it.
func Unpin(fs vfs.FS, dir string) {
	if p := pinnerOf(fs); p != nil {
		p.Unpin(dir)
	}
}

// CheckPins returns an error if the path of a pinned directory no longer leads to it.
func CheckPins(fs vfs.FS) error {
	if p := pinnerOf(fs); p != nil {
		return p.CheckPins()
	}
	return nil
}

// OpenFile is os.OpenFile, but resolves the name as fs does. It is for code that cannot use a vfs.File. The
// content bypasses the wrappers of fs, such as encryption. fs must be on the disk, or nil.
func OpenFile(fs vfs.FS, name string, flag int, mode os.FileMode) (*os.File, error) {
	if p := pinnerOf(fs); p != nil {
		return p.OpenFile(name, flag, mode)
	}
	return os.OpenFile(name, flag, mode)
}

// chmod is os.Chmod, but resolves the name as fs does.
func chmod(fs vfs.FS, name string, mode os.FileMode) error {
	if p := pinnerOf(fs); p != nil {
		return p.Chmod(name, mode)
	}
	return os.Chmod(name, mode)
}
