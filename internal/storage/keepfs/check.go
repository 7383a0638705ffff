package keepfs

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/platform"
)

// tmpName is the name of a copy until it is complete.
const tmpName = "deleted.tmp"

// maxTries limits the copies of one file. The clean-up job may still run, and delete a copy too.
const maxTries = 10

// lost reports whether the file is missing, or shorter than it was. One that this process writes is also lost if a
// copy has taken its name, because the copy gets no further writes.
func (k *kept) lost(name string) bool {
	info, err := os.Stat(name)
	if err != nil {
		return os.IsNotExist(err)
	}
	if k.written != nil && !os.SameFile(k.written, info) {
		return true
	}
	k.size = max(k.size, info.Size())
	return info.Size() < k.size
}

// ensure runs Check at once if a file that is about to be used is lost. The next Check repeats its error.
func (fs *FS) ensure(name string) {
	fs.mu.Lock()
	lost := fs.files[name] != nil && fs.files[name].lost(name)
	fs.mu.Unlock()
	if lost {
		_ = fs.Check()
	}
}

// Check writes lost files back. After an error the member must stop.
func (fs *FS) Check() error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(fs.files))) { // the newest segment first (K3)
		if !fs.files[name].lost(name) {
			continue
		}
		fs.writing.Lock()
		if err := fs.writeBackPatiently(name); err != nil {
			fs.err = cmp.Or(fs.err, fmt.Errorf("%s is lost and cannot be written back: %w; bring it back, or treat the member's disk as lost "+
				"(holdfast status); if only the log is lost, \"holdfast snapshot export --without-log\" saves the data", name, err))
		}
		fs.writing.Unlock()
	}
	return fs.err
}

// writeBackPatiently repeats writeBack while that may help. On a full disk it waits for room, because an exit would drop
// the only copy of the file. Meanwhile nothing is written, so the member looks like one whose disk stalls.
func (fs *FS) writeBackPatiently(name string) error {
	for tries := 1; ; tries++ {
		err := fs.writeBack(name, fs.files[name])
		if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
			fs.log.Error("a deleted file cannot be written back until the disk has room; free some space, and do not stop this member, "+
				"which holds the only copy", zap.String("path", name))
			time.Sleep(time.Second)
		} else if !errors.Is(err, os.ErrNotExist) || tries >= maxTries {
			return err
		}
	}
}

// writeBack copies the content of a lost file to its name, and points its writers to the copy.
func (fs *FS) writeBack(name string, k *kept) error {
	for dir, before := range fs.dirs {
		if now, _ := os.Stat(dir); !os.SameFile(before, now) {
			return fmt.Errorf("%s was deleted, moved or unmounted while the member ran", dir)
		}
	}
	info, err := k.file.Stat()
	if err != nil || info.Size() < k.size {
		return errors.New("it was truncated, or the limit of open files was too low to hold it open")
	}
	if err := os.WriteFile(name, nil, 0o600); err != nil { // a start refuses an empty segment (K3)
		return err
	}
	tmp := filepath.Join(filepath.Dir(name), tmpName)
	defer os.Remove(tmp) // on a full disk, the store needs its space
	if err := directory.Replace(fs.FS, name, tmp, io.NewSectionReader(k.file, 0, info.Size())); err != nil {
		return err
	}
	copied, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	_, err = copied.Seek(0, io.SeekEnd)
	for w, its := range fs.writers {
		if its == name {
			err = cmp.Or(err, platform.Redirect(w.Fd(), copied.Fd()))
		}
	}
	_ = k.file.Close()
	k.file = copied
	k.written, _ = copied.Stat()
	fs.log.Error("another program has deleted a file of this member, which has written it back; exclude the directory from clean-up jobs", zap.String("path", name))
	return err
}
