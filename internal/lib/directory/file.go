package directory

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/platform"
)

// CreateFile writes a new file durably, and creates its directory if that is missing. The error is fs.ErrExist if the
// file exists. After a crash the file is whole or absent.
func CreateFile(path string, content []byte, mode fs.FileMode) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return writeBeside(path, content, func(f *os.File) error { return f.Chmod(mode) }, os.Link)
}

// UpdateFile replaces an existing file atomically and durably by what edit returns, and keeps its mode and owner. It
// follows a symbolic link, and passes the real path to edit. Concurrent calls for one directory take turns.
func UpdateFile(path string, edit func(path string) ([]byte, error)) error {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	turn, err := openTurn(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer turn.Close()
	if err := awaitTurn(turn); err != nil {
		return fmt.Errorf("lock %s: %w", turn.Name(), err)
	}
	defer platform.ReleaseFlock(turn)
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file", path)
	}
	content, err := edit(path)
	if err != nil {
		return err
	}
	return writeBeside(path, content, func(f *os.File) (err error) {
		if uid, gid, ok := platform.Owner(info); ok {
			err = f.Chown(int(uid), int(gid))
		}
		return errors.Join(err, f.Chmod(info.Mode().Perm()))
	}, os.Rename)
}

// writeBeside writes content to a temporary file next to path, lets prepare set its mode or owner, syncs it, and gives
// it the name path with publish, which is a link or a rename. It then syncs the directory.
func writeBeside(path string, content []byte, prepare func(*os.File) error, publish func(from, to string) error) error {
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*")
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	_, err = f.Write(content)
	if err = errors.Join(err, prepare(f), f.Sync(), f.Close()); err == nil {
		err = publish(f.Name(), path)
	}
	os.Remove(f.Name()) // it is gone already after a rename
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return SyncDir(vfs.Default, filepath.Dir(path))
}

// ReadAtMost returns up to limit bytes of a file.
func ReadAtMost(fs vfs.FS, path string, limit int) ([]byte, error) {
	f, err := fs.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, int64(limit)))
}
