package directory

import (
	"errors"
	"io"
	"os"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// The errors that mean that the directory has an owner. All others are failures of the file system.
var (
	// ErrHeld: another process owns it.
	ErrHeld = errors.New("another process holds the lock of the directory")
	// ErrHeldHere: this process owns it already.
	ErrHeldHere = errors.New("this process holds the lock of the directory already")
)

// Take locks the directory dir until the returned lock is closed. Other processes see the lock on the
// file name in dir, which is created if it is missing. On Linux they also see it after that file was deleted.
//
// Within a process, a directory is identified by its device and inode, so a symbolic link or a bind
// mount does not get a second lock. On Linux the lock belongs to the open file. A POSIX record lock
// would be lost as soon as any code in the process closed that file. The two kinds exclude each other.
func Take(fs vfs.FS, dir, name string) (io.Closer, error) {
	if OnDisk(fs) {
		return lockOnDisk(fs, dir, name, os.O_RDWR|os.O_CREATE)
	}
	lock, err := fs.Lock(fs.PathJoin(dir, name))
	if isHeld(err) {
		return nil, ErrHeld
	}
	return lock, err
}

// TakeForReading is like Take, but also works on a read-only volume. There it takes a shared lock, which excludes an
// owner who has the directory through another mount.
func TakeForReading(fs vfs.FS, dir, name string) (io.Closer, error) {
	lock, err := Take(fs, dir, name)
	if !errors.Is(err, syscall.EROFS) {
		return lock, err
	}
	if lock, err = lockOnDisk(fs, dir, name, os.O_RDONLY); errors.Is(err, os.ErrNotExist) {
		return io.NopCloser(nil), nil // an owner would have created the file
	}
	return lock, err
}

// isHeld reports whether err means that the lock is taken. That is a bare errno; a failure to create the lock
// file is a PathError.
func isHeld(err error) bool {
	if _, ok := errors.AsType[*os.PathError](err); ok {
		return false
	}
	return errors.Is(err, syscall.EAGAIN) || errors.Is(err, syscall.EACCES)
}
