package directory

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// owned has the directories that this process has locked.
var owned struct {
	sync.Mutex
	dirs []os.FileInfo
}

// diskLock is a lock that this process holds.
type diskLock struct {
	identity os.FileInfo // identifies the directory independently of its path
	dir      *os.File    // while it is open the inode is not given to another directory
	file     *os.File
	closed   bool
}

// lockOnDisk locks the file name in dir against other processes, and the directory against this one. It checks the
// latter before it opens the file: closing a second descriptor of it would release a POSIX record lock.
func lockOnDisk(fs vfs.FS, dir, name string, flag int) (io.Closer, error) {
	owned.Lock()
	defer owned.Unlock()
	l := &diskLock{}
	var err error
	if l.dir, err = OpenFile(fs, dir, os.O_RDONLY, 0); err != nil {
		return nil, err
	}
	if l.identity, err = l.dir.Stat(); err == nil && slices.ContainsFunc(owned.dirs, l.locks) {
		err = ErrHeldHere
	}
	if err == nil {
		l.file, err = OpenFile(fs, filepath.Join(dir, name), flag, 0o666)
	}
	if err != nil {
		return nil, errors.Join(err, l.dir.Close())
	}
	shared := flag == os.O_RDONLY
	if err = setLock(l.file, shared); isHeld(err) {
		err = ErrHeld
	} else if err == nil && !shared {
		err = claim(l.dir)
	}
	if err != nil {
		return nil, errors.Join(err, l.release())
	}
	owned.dirs = append(owned.dirs, l.identity)
	return l, nil
}

func (l *diskLock) locks(dir os.FileInfo) bool { return os.SameFile(dir, l.identity) }

// Close releases the lock. A second call returns os.ErrClosed and releases nothing, since the directory may
// have a new owner.
func (l *diskLock) Close() error {
	owned.Lock()
	defer owned.Unlock()
	if l.closed {
		return os.ErrClosed
	}
	l.closed = true
	owned.dirs = slices.DeleteFunc(owned.dirs, l.locks)
	return l.release()
}

// release unlocks and closes. The claim ends first, so that the next owner of the file does not meet it.
func (l *diskLock) release() error {
	releaseLock(l.dir)
	releaseLock(l.file)
	return errors.Join(l.file.Close(), l.dir.Close())
}
