package directory

import (
	"errors"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// CreatePrivate creates a file that only its owner can read, for data with values or password hashes. On a file system
// without modes, such as many SMB shares, the options of the mount decide who can read it.
func CreatePrivate(fs vfs.FS, path string) (vfs.File, error) {
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil || !OnDisk(fs) {
		return f, err
	}
	if err = chmod(fs, path, 0o600); err == nil {
		return f, nil
	}
	if closeErr := f.Close(); closeErr != nil || !isRefusal(err) {
		return nil, errors.Join(err, closeErr)
	}
	return recreatePrivate(fs, path)
}

// recreatePrivate replaces a new, empty file by one that is private from its creation. A share that refuses to change
// a mode may still keep the first one, but vfs.FS cannot pass a mode.
func recreatePrivate(fs vfs.FS, path string) (vfs.File, error) {
	if err := fs.Remove(path); err != nil {
		return nil, err
	}
	empty, err := OpenFile(fs, path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	if err := empty.Close(); err != nil {
		return nil, err
	}
	// The content must pass the wrappers of fs, so the file is opened through it.
	f, err := fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if errors.Is(err, errors.ErrUnsupported) {
		// An encrypting file system writes only files that it has created. Its key protects the content.
		return fs.Create(path, vfs.WriteCategoryUnspecified)
	}
	return f, err
}
