//go:build unix

package pinfs

import (
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// file is a vfs.File. Pebble makes its own only from paths.
type file struct{ *os.File }

// Stat implements vfs.File.
func (f file) Stat() (vfs.FileInfo, error) {
	info := &fileInfo{name: filepath.Base(f.Name())}
	if err := withDescriptor(f.File, func(fd int) error { return unix.Fstat(fd, &info.stat) }); err != nil {
		return nil, pathError("stat", f.Name(), err)
	}
	return info, nil
}

// fileInfo is a vfs.FileInfo.
type fileInfo struct {
	name string
	stat unix.Stat_t
}

func (i *fileInfo) Name() string       { return i.name }
func (i *fileInfo) Size() int64        { return i.stat.Size }
func (i *fileInfo) ModTime() time.Time { return time.Unix(i.stat.Mtim.Unix()) }
func (i *fileInfo) IsDir() bool        { return i.Mode().IsDir() }

// Mode has the permissions, and tells files and directories from everything else.
func (i *fileInfo) Mode() os.FileMode {
	mode := os.FileMode(i.stat.Mode).Perm()
	switch i.stat.Mode & unix.S_IFMT {
	case unix.S_IFREG:
		return mode
	case unix.S_IFDIR:
		return mode | os.ModeDir
	}
	return mode | os.ModeIrregular
}

// Sys has the fields that package platform reads.
func (i *fileInfo) Sys() any {
	return &syscall.Stat_t{Dev: i.stat.Dev, Ino: i.stat.Ino, Uid: i.stat.Uid, Gid: i.stat.Gid, Blocks: i.stat.Blocks}
}

// DeviceID is always zero, because only Pebble can make another value. Use platform.SameDevice.
func (*fileInfo) DeviceID() vfs.DeviceID { return vfs.DeviceID{} }
