package directory

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// shareAsChild duplicates the descriptors of path until the test ends, as a fork does until its exec.
func shareAsChild(t *testing.T, path string) {
	want, _ := os.Stat(path)
	open, _ := filepath.Glob("/proc/self/fd/*")
	found := false
	for _, name := range open {
		if info, _ := os.Stat(name); !os.SameFile(info, want) {
			continue
		}
		fd, _ := strconv.Atoi(filepath.Base(name))
		if shared, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0); err == nil {
			found = true
			t.Cleanup(func() { _ = unix.Close(shared) })
		}
	}
	if !found {
		t.Fatalf("%s is not open", path)
	}
}

// A lock is free after Close, even if a child process still shares its file.
func TestCloseBesideAFork(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "LOCK")
	pebbles, err := vfs.Default.Lock(path) // it belongs to the process, so it needs no explicit release
	if err != nil {
		t.Fatal(err)
	}
	for lock, round := pebbles, 0; ; round++ {
		shareAsChild(t, path)
		if err := lock.Close(); err != nil {
			t.Fatal(err)
		}
		if round == 2 {
			return
		}
		if lock, err = Take(vfs.Default, dir, "LOCK"); err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
	}
}

// The same holds for the lock of UpdateFile.
func TestUpdateBesideAFork(t *testing.T) {
	dir := t.TempDir()
	edit := func(string) ([]byte, error) {
		shareAsChild(t, dir)
		return nil, nil
	}
	if err := errors.Join(os.WriteFile(dir+"/a", nil, 0o600), UpdateFile(dir+"/a", edit)); err != nil {
		t.Fatal(err)
	}
	turn, err := openTurn(dir)
	if err := errors.Join(err, unix.Flock(int(turn.Fd()), unix.LOCK_EX|unix.LOCK_NB), turn.Close()); err != nil {
		t.Error(err)
	}
}
