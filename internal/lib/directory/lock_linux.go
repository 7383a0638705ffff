package directory

import (
	"os"

	"golang.org/x/sys/unix"
)

// setOFDLock is the fcntl command for a lock that belongs to the open file description.
const setOFDLock = unix.F_OFD_SETLK

// claim puts a lock on the open directory itself, and returns ErrHeld if another process has one. That keeps a second
// owner out after somebody has deleted the lock file, as people do with locks that seem stale.
//
// A directory takes only shared locks, so claim takes one first, and then asks for others. Of two callers, the later
// one therefore sees the earlier. flock would be exclusive, but UpdateFile waits for that on the same directory.
func claim(dir *os.File) error {
	ours, other := unix.Flock_t{Type: unix.F_RDLCK}, unix.Flock_t{Type: unix.F_WRLCK}
	// Where a file system has no such locks, the lock file still protects the directory.
	supported := unix.FcntlFlock(dir.Fd(), unix.F_OFD_SETLK, &ours) == nil &&
		unix.FcntlFlock(dir.Fd(), unix.F_OFD_GETLK, &other) == nil
	if supported && other.Type != unix.F_UNLCK {
		return ErrHeld
	}
	return nil
}
