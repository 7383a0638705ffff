//go:build unix

// Package platform has the system calls that Unix has and Windows lacks. Members need them. The client commands are
// in the same binary, and must compile for Windows, where a member refuses to keep data on disk.
package platform

import (
	"cmp"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// Descriptor is the type of an open file in package syscall.
type Descriptor = int

// Umask sets the umask of the process, and returns the previous one.
func Umask(mask int) int { return syscall.Umask(mask) }

// FileLimit returns the limit of open files.
func FileLimit() int {
	limit := syscall.Rlimit{Cur: 1 << 16} // if the system does not tell
	_ = syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit)
	return int(min(limit.Cur, 1<<30))
}

// Owner returns the user and the group of a file on disk. ok is false if the system has no such numbers.
func Owner(info fs.FileInfo) (uid, gid uint32, ok bool) {
	s := info.Sys().(*syscall.Stat_t)
	return s.Uid, s.Gid, true
}

// UnlinkedSize returns the size of an open file that has no name left. It returns 0 for any other descriptor.
func UnlinkedSize(fd Descriptor) int64 {
	var s syscall.Stat_t
	if syscall.Fstat(fd, &s) != nil || s.Nlink > 0 {
		return 0
	}
	return s.Size
}

// ReleasePreallocated frees the disk space that is reserved behind the end of a file, to which nobody writes any more.
// It truncates the file to the size that it has, so no byte changes. descriptor returns the file's present descriptor.
func ReleasePreallocated(descriptor func() uintptr) error {
	fd := descriptor()
	own, err := unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0)
	if err == nil {
		defer unix.Close(own)
	}
	// Package keepfs may have moved the writer to a copy, which has no reserved space. The old number may then belong
	// to another file, which must not be truncated.
	if descriptor() != fd {
		return nil
	}
	var s unix.Stat_t
	if err == nil {
		err = unix.Fstat(own, &s)
	}
	if err != nil {
		return err
	}
	return unix.Ftruncate(own, s.Size)
}

// LacksInodes reports whether the file system of path limits the number of its files, and can create fewer than want.
func LacksInodes(path string, want uint64) bool {
	var s unix.Statfs_t
	return unix.Statfs(path, &s) == nil && s.Files > 0 && uint64(s.Ffree) < want
}

// SameDevice reports whether two files are on one device. It is true for files in memory, which cannot be told apart.
func SameDevice(a, b fs.FileInfo) bool { return statOf(a).Dev == statOf(b).Dev }

// SameFile is like os.SameFile, but also takes the results of a vfs.FS. It is true for files in memory.
func SameFile(a, b fs.FileInfo) bool { return SameDevice(a, b) && statOf(a).Ino == statOf(b).Ino }

// AllocatedBytes returns how much disk space a file has. It is 0 for a file in memory.
func AllocatedBytes(info fs.FileInfo) int64 { return statOf(info).Blocks * 512 }

// statOf returns what the system knows about a file, which is all zeros for one in memory.
func statOf(info fs.FileInfo) *syscall.Stat_t {
	if s, ok := info.Sys().(*syscall.Stat_t); ok {
		return s
	}
	return &syscall.Stat_t{}
}

// ReleaseFlock releases the lock that flock has taken on a file. Closing the file is not enough: a child process shares
// the lock between its fork and its exec. An error is ignored, because the lock then ends with the last descriptor.
func ReleaseFlock(file *os.File) { _ = unix.Flock(int(file.Fd()), unix.LOCK_UN) }

// ReusePort sets SO_REUSEPORT on a socket before it is bound.
func ReusePort(_, _ string, c syscall.RawConn) error {
	var failed error
	err := c.Control(func(fd uintptr) {
		failed = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1)
	})
	return cmp.Or(err, failed)
}
