package usage

import (
	"errors"
	"io/fs"
	"path/filepath"
	"syscall"
)

// DiskBytes returns the disk space of the files in a directory. The server may remove files
// meanwhile.
func DiskBytes(dir string) (total int64, err error) {
	err = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = entry.Info()
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		if s, ok := info.Sys().(*syscall.Stat_t); ok && !entry.IsDir() {
			total += s.Blocks * 512
		}
		return nil
	})
	return total, err
}
