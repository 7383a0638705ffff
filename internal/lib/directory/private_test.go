//go:build unix

package directory

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// share is the real file system, except that chmod fails.
type share struct {
	vfs.FS
	Pinner
	chmodErr error
}

func (s share) Unwrap() vfs.FS                  { return s.FS }
func (s share) Chmod(string, os.FileMode) error { return s.chmodErr }

func (share) OpenFile(name string, flag int, mode os.FileMode) (*os.File, error) {
	return os.OpenFile(name, flag, mode)
}

// A share that refuses chmod gets the file, and the file is private. A failing disk is still an error.
func TestCreatePrivateWithoutChmod(t *testing.T) {
	path := filepath.Join(t.TempDir(), "backup")
	for _, refusal := range []error{syscall.EPERM, syscall.EACCES, syscall.ENOTSUP, syscall.ENOSYS, syscall.EINVAL} {
		f, err := CreatePrivate(share{FS: vfs.Default, chmodErr: refusal}, path)
		if err != nil {
			t.Fatal(err)
		}
		_, writeErr := f.Write([]byte(refusal.Error()))
		info, statErr := os.Stat(path)
		content, readErr := os.ReadFile(path)
		if err := errors.Join(writeErr, statErr, readErr, f.Close()); err != nil {
			t.Fatal(err)
		}
		if info.Mode().Perm() != 0o600 || string(content) != refusal.Error() {
			t.Errorf("%v: mode %v, content %q", refusal, info.Mode(), content)
		}
	}
	if _, err := CreatePrivate(share{FS: vfs.Default, chmodErr: syscall.EIO}, path); !errors.Is(err, syscall.EIO) {
		t.Errorf("on a failing disk: %v", err)
	}
}
