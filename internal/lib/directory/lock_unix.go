//go:build unix

package directory

import (
	"cmp"
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// setLock locks the whole file, without waiting. It prefers Linux's lock of the open file description,
// which closing another descriptor does not release, to a POSIX record lock.
func setLock(file *os.File, shared bool) error {
	if shared {
		return changeLock(file, unix.F_RDLCK)
	}
	return changeLock(file, unix.F_WRLCK)
}

// releaseLock undoes setLock. Closing the file is not enough: a child process shares the open file description between
// its fork and its exec. An error is ignored, because the lock then ends with the last descriptor.
func releaseLock(file *os.File) { _ = changeLock(file, unix.F_UNLCK) }

func changeLock(file *os.File, kind int16) error {
	lock := unix.Flock_t{Type: kind, Whence: io.SeekStart}
	err := unix.FcntlFlock(file.Fd(), cmp.Or(setOFDLock, unix.F_SETLK), &lock)
	if errors.Is(err, unix.EINVAL) { // from kernels and sandboxes that know only the older kind
		err = unix.FcntlFlock(file.Fd(), unix.F_SETLK, &lock)
	}
	return err
}

// openTurn opens what the calls of UpdateFile in dir lock, which is the directory itself.
func openTurn(dir string) (*os.File, error) { return os.Open(dir) }

// awaitTurn waits for the lock of a file from openTurn. platform.ReleaseFlock releases it.
func awaitTurn(file *os.File) error { return unix.Flock(int(file.Fd()), unix.LOCK_EX) }
