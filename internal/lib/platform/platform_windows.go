package platform

import (
	"io/fs"
	"os"
	"syscall"
)

// Descriptor is the type of an open file in package syscall.
type Descriptor = syscall.Handle

// Umask does nothing, because new files inherit the access list of their directory.
func Umask(int) int { return 0 }

// FileLimit returns a number of open files that Windows always allows.
func FileLimit() int { return 1 << 16 }

// Owner reports that files have no numeric owner.
func Owner(fs.FileInfo) (uid, gid uint32, ok bool) { return 0, 0, false }

// UnlinkedSize returns 0, because the file may still have a name.
func UnlinkedSize(Descriptor) int64 { return 0 }

// ReleasePreallocated does nothing, because no space is reserved for files.
func ReleasePreallocated(func() uintptr) error { return nil }

// AllocatedBytes returns 0, because no space is reserved for files.
func AllocatedBytes(fs.FileInfo) int64 { return 0 }

// LacksInodes reports that the number of files is not limited.
func LacksInodes(string, uint64) bool { return false }

// SameDevice is true, because a member has its files in memory here, where they cannot be told apart.
func SameDevice(_, _ fs.FileInfo) bool { return true }

// SameFile is true, like SameDevice.
func SameFile(_, _ fs.FileInfo) bool { return true }

// ReleaseFlock does nothing, because child processes do not share locks.
func ReleaseFlock(*os.File) {}

// ReusePort returns an error.
func ReusePort(_, _ string, _ syscall.RawConn) error { return syscall.EWINDOWS }
