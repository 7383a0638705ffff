// Package keydir keeps the keys of a prefix as the files of a folder. A key is the prefix and the path of its file, and
// its value is the content. ReadTree reads such a folder for load, and Dir writes one for export.
//
// Invariants of a Dir:
//
//	D1  Its link "current" is absent, or leads to a whole version that is durable. A version's files never change.
//	D2  No key leads out of its version, or becomes anything but a regular file that is not executable.
//	D3  One process writes it at a time, and removes only what such a process has made.
package keydir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"
	"unicode/utf8"

	"holdfast/internal/cli/keyfile"
)

// skippedNames is the beginning of the names that belong to git.
const skippedNames = ".git"

// Tree is the content of a folder, as keys.
type Tree struct {
	Values  map[string]string
	prefix  string
	folders map[string]bool // the keys that folders with files would have
	size    int             // of Values
}

// ReadTree reads the files below dir as the keys of a prefix. It skips names that begin with ".git". It refuses symbolic
// links, because a commit could use one to publish any file of the machine that loads it. dir itself may be a link.
func ReadTree(dir, prefix string) (*Tree, error) {
	if info, err := os.Stat(dir); err == nil && !info.IsDir() {
		return nil, errors.New("it is not a folder; a single file names its own prefix, so leave that argument out")
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	t := &Tree{Values: map[string]string{}, prefix: prefix, folders: map[string]bool{}}
	err = walk(root, ".", func(name string, entry fs.DirEntry) error {
		switch {
		case strings.HasPrefix(entry.Name(), skippedNames):
			return fs.SkipDir
		case !utf8.ValidString(name):
			return fmt.Errorf("the name %q is not UTF-8", name)
		case entry.IsDir():
			return nil
		case entry.Type() == fs.ModeSymlink:
			return fmt.Errorf("%q is a symbolic link, which could publish any file of this machine: copy its target", name)
		case !entry.Type().IsRegular():
			return fmt.Errorf("%q is not a regular file", name)
		}
		return t.add(root, name)
	})
	if err != nil {
		return nil, err
	}
	return t, nil
}

func (t *Tree) add(root *os.Root, name string) error {
	value, err := readAtMost(root, name, keyfile.MaxBytes-t.size+1)
	if err != nil {
		return err
	}
	if t.size += len(t.prefix) + len(name) + len(value); t.size > keyfile.MaxBytes {
		return fmt.Errorf("with %q, it is larger than %d MiB", name, keyfile.MaxBytes>>20)
	}
	t.Values[t.prefix+name] = string(value)
	for folder := path.Dir(name); folder != "." && !t.folders[t.prefix+folder]; folder = path.Dir(folder) {
		t.folders[t.prefix+folder] = true
	}
	return nil
}

// Skips reports whether ReadTree would skip the file of a key with the prefix.
func (t *Tree) Skips(key string) bool {
	return strings.Contains("/"+key[len(t.prefix):], "/"+skippedNames)
}

// CheckBeside refuses another key of the prefix that no folder could hold together with t.
func (t *Tree) CheckBeside(key string) error {
	if t.folders[key] {
		return fmt.Errorf("the key %q would be both a file and a folder", key)
	}
	if strings.HasSuffix(key, "/") { // Consul's mark of a folder, which is no file
		return nil
	}
	for end := len(t.prefix); end < len(key); end++ {
		if key[end] != '/' {
			continue
		}
		if _, isFile := t.Values[key[:end]]; isFile {
			return fmt.Errorf("the key %q would be both a file and the folder of the key %q", key[:end], key)
		}
	}
	return nil
}

// walk visits all that is below a folder, and follows no link. fs.SkipDir skips one entry of any kind. Unlike
// fs.WalkDir, it takes names that are not UTF-8.
func walk(root *os.Root, folder string, visit func(name string, entry fs.DirEntry) error) error {
	dir, err := root.Open(folder)
	if err != nil {
		return err
	}
	defer dir.Close()
	for {
		entries, err := dir.ReadDir(256)
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		for _, entry := range entries {
			name := path.Join(folder, entry.Name())
			err := visit(name, entry)
			if err == nil && entry.IsDir() {
				err = walk(root, name, visit)
			}
			if err != nil && !errors.Is(err, fs.SkipDir) {
				return err
			}
		}
	}
}

func readAtMost(root *os.Root, name string, limit int) ([]byte, error) {
	file, err := root.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(io.LimitReader(file, int64(limit)))
}
