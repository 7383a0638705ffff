package directory

import (
	"cmp"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// identity identifies a directory independently of its path.
type identity struct{ device, inode uint64 }

// owned has the directories that this process has locked.
var owned struct {
	sync.Mutex
	dirs map[identity]bool
}

// diskLock is a lock that this process holds.
type diskLock struct {
	identity identity
	dir      *os.File // while it is open the inode is not given to another directory
	file     *os.File
	closed   bool
}

// lockOnDisk locks the file name in dir against other processes, and the directory against this one. It checks the
// latter before it opens the file: closing a second descriptor of it would release a POSIX record lock.
func lockOnDisk(dir, name string, flag int) (io.Closer, error) {
	owned.Lock()
	defer owned.Unlock()
	l := &diskLock{}
	var err error
	if l.dir, err = os.Open(dir); err != nil {
		return nil, err
	}
	if l.identity, err = identify(l.dir); err == nil && owned.dirs[l.identity] {
		err = ErrHeldHere
	}
	if err == nil {
		l.file, err = os.OpenFile(filepath.Join(dir, name), flag, 0o666)
	}
	if err != nil {
		return nil, errors.Join(err, l.dir.Close())
	}
	if err := setLock(l.file, flag == os.O_RDONLY); err != nil {
		if isHeld(err) {
			err = ErrHeld
		}
		return nil, errors.Join(err, l.file.Close(), l.dir.Close())
	}
	if owned.dirs == nil {
		owned.dirs = map[identity]bool{}
	}
	owned.dirs[l.identity] = true
	return l, nil
}

func identify(dir *os.File) (identity, error) {
	info, err := dir.Stat()
	if err != nil {
		return identity{}, err
	}
	s := info.Sys().(*syscall.Stat_t)
	return identity{uint64(s.Dev), uint64(s.Ino)}, nil
}

// setLock locks the whole file, without waiting. It prefers Linux's lock of the open file description,
// which closing another descriptor does not release, to a POSIX record lock.
func setLock(file *os.File, shared bool) error {
	lock := unix.Flock_t{Type: unix.F_WRLCK, Whence: io.SeekStart}
	if shared {
		lock.Type = unix.F_RDLCK
	}
	err := unix.FcntlFlock(file.Fd(), cmp.Or(setOFDLock, unix.F_SETLK), &lock)
	if errors.Is(err, unix.EINVAL) { // from kernels and sandboxes that know only the older kind
		err = unix.FcntlFlock(file.Fd(), unix.F_SETLK, &lock)
	}
	return err
}

// Close releases the lock. A second call returns os.ErrClosed and releases nothing, since the directory may
// have a new owner.
func (l *diskLock) Close() error {
	owned.Lock()
	defer owned.Unlock()
	if l.closed {
		return os.ErrClosed
	}
	l.closed = true
	delete(owned.dirs, l.identity)
	return errors.Join(l.file.Close(), l.dir.Close())
}
