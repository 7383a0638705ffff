package launch

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

	"holdfast/internal/lib/platform"
)

// Binary returns the path of the holdfast binary. This is the value of HOLDFAST_BINARY. If that is
// not set, the first call in this process brings bin/holdfast up to date, as "make build" does.
var Binary = sync.OnceValues(func() (string, error) {
	if path := os.Getenv("HOLDFAST_BINARY"); path != "" {
		return filepath.Abs(path)
	}
	return Build("holdfast")
})

// workingDir is where the process has started. Tests may change the directory later.
var workingDir, _ = os.Getwd()

// Build builds a binary with more flags for the linker, and returns its path, which is name below bin.
// go build links only if that file is outdated. Processes take turns, so only the first one links.
func Build(name string, linkerFlags ...string) (string, error) {
	root, err := repository()
	if err != nil {
		return "", err
	}
	path := filepath.Join(root, "bin", name)
	return path, takeTurn(path, func() error {
		// The race detector needs cgo for the tests themselves, but the binary is built as for a release.
		_, err := runInRepository("env", append([]string{"CGO_ENABLED=0", "scripts/build.sh", path}, linkerFlags...)...)
		return err
	})
}

// takeTurn calls build while no other process builds the file at path.
func takeTurn(path string, build func() error) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	lock, err := os.Create(path + ".lock")
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return fmt.Errorf("lock %s: %w", lock.Name(), err)
	}
	defer platform.ReleaseFlock(lock)
	return build()
}

// runInRepository runs a program in the root of the checkout, and returns its standard output.
func runInRepository(program string, args ...string) (string, error) {
	root, err := repository()
	if err != nil {
		return "", err
	}
	var failures strings.Builder
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Stderr = root, &failures
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", cmd, err, &failures)
	}
	return strings.TrimSpace(string(out)), nil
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
