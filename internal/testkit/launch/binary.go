package launch

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"holdfast/internal/lib/platform"
)

// Binary returns the path of the holdfast binary. This is the value of HOLDFAST_BINARY. If that is
// not set, the first call in this process brings bin/test/holdfast up to date.
var Binary = sync.OnceValues(func() (string, error) {
	if path := os.Getenv("HOLDFAST_BINARY"); path != "" {
		return filepath.Abs(path)
	}
	return Build("holdfast")
})

// workingDir is where the process has started. Tests may change the directory later.
var workingDir, _ = os.Getwd()

// Build builds cmd/holdfast with more flags for go build, and returns the path of the result, which
// is in bin/test. go build links only if that file is outdated. Processes take turns, so only the
// first one links.
func Build(name string, flags ...string) (string, error) {
	root, err := repository()
	if err != nil {
		return "", err
	}
	path := filepath.Join(root, "bin", "test", name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return "", err
	}
	lock, err := os.Create(path + ".lock")
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", fmt.Errorf("lock %s: %w", lock.Name(), err)
	}
	defer platform.ReleaseFlock(lock)
	// scripts/test.sh builds the binary with the same flags before the first test.
	build := exec.Command("go", slices.Concat([]string{"build", "-buildvcs=false", "-ldflags=-s -w", "-o", path}, flags, []string{"./cmd/holdfast"})...)
	build.Dir = root
	if words, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("go build ./cmd/holdfast: %w\n%s", err, words)
	}
	return path, nil
}

// repository returns the root of the checkout around the working directory.
func repository() (string, error) {
	for dir := workingDir; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "cmd", "holdfast", "main.go")); err == nil {
			return dir, nil
		}
	}
	return "", errors.New("the working directory is not in a checkout of Holdfast, and HOLDFAST_BINARY is not set")
}
