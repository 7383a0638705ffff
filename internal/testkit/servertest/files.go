package servertest

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

// WriteFiles makes dir a folder with exactly these files, by their paths.
func WriteFiles(t testing.TB, dir string, files map[string]string) {
	t.Helper()
	err := os.RemoveAll(dir)
	for name, content := range files {
		path := filepath.Join(dir, name)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o644))
	}
	if err != nil {
		t.Fatal(err)
	}
}

// ReadFiles returns the files below dir, which may be a link, by their paths. It refuses all but plain files of data.
func ReadFiles(dir string) (map[string]string, error) {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return nil, err
	}
	files := map[string]string{}
	return files, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		if info, err := entry.Info(); err != nil || info.Mode()&^0o666 != 0 {
			return fmt.Errorf("%s is not a plain file: %v, %v", path, info, err)
		}
		content, err := os.ReadFile(path)
		files[path[len(dir)+1:]] = string(content)
		return err
	})
}
