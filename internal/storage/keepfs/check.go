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

	"github.com/cockroachdb/pebble/v2/vfs"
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
func (fs *FS) lost(name string) bool {
	k := fs.files[name]
	info, err := fs.FS.Stat(name)
	if err != nil {
		return errors.Is(err, os.ErrNotExist)
	}
	if k.written != nil && !platform.SameFile(k.written, info) {
		return true
	}
	k.size = max(k.size, info.Size())
	return info.Size() < k.size
}

// ensure runs Check at once if a file that is about to be used is lost. The next Check repeats its error.
func (fs *FS) ensure(name string) {
	fs.mu.Lock()
	lost := fs.files[name] != nil && fs.lost(name)
	fs.mu.Unlock()
	if lost {
		_ = fs.Check()
	}
}

// Check writes lost files back. After an error the member must stop.
func (fs *FS) Check() error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if err := directory.CheckPins(fs.FS); err != nil {
		fs.writing.Lock()
		defer fs.writing.Unlock()
		fs.err = cmp.Or(fs.err, fmt.Errorf("%w; the member stops, and leaves alone what is at that path now; "+
			"start it again when the right directory is there", err))
		return fs.err
	}
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(fs.files))) { // the newest segment first (K3)
		if !fs.lost(name) {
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
	if err := directory.CheckPins(fs.FS); err != nil { // again, because "rm -r" may have got that far by now (K4)
		return err
	}
	if k.file == nil {
		return errors.New("the limit of open files was too low to hold it open")
	}
	info, err := k.file.Stat()
	if err != nil {
		return err
	}
	if info.Size() < k.size {
		return errors.New("it was truncated")
	}
	// An empty file has the name until the copy is complete, because a start refuses an empty segment (K3).
	empty, err := fs.FS.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if err := errors.Join(empty.Close(), directory.SyncDir(fs.FS, filepath.Dir(name))); err != nil {
		return err
	}
	tmp := filepath.Join(filepath.Dir(name), tmpName)
	defer fs.FS.Remove(tmp) // on a full disk, the store needs its space
	if err := directory.Replace(fs.FS, name, tmp, io.NewSectionReader(k.file, 0, info.Size())); err != nil {
		return err
	}
	// The copy is durable (K6). It is also complete, because the caller keeps writes out.
	copied, err := fs.FS.Open(name)
	if err != nil {
		return err
	}
	_ = k.file.Close()
	k.file = copied
	k.written, _ = copied.Stat()
	for w, its := range fs.writers {
		if its != name {
			continue
		}
		if err := w.moveTo(name, info.Size()); err != nil {
			return err
		}
	}
	fs.log.Error("another program has deleted a file of this member, which has written it back; exclude the directory from clean-up jobs", zap.String("path", name))
	return nil
}
