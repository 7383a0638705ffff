//go:build !linux

package launch

import (
	"fmt"
	"os"
	"os/exec"
)

var errNeedsLinux = fmt.Errorf("%w: it needs Linux", ErrUnavailable)

// Tie does nothing on this system. If the test process is killed, its processes keep running.
func Tie(*exec.Cmd) {}

func (*callFilter) install(<-chan struct{}) error { return errNeedsLinux }

func (*Cluster) mountSmallDisk(string) error { return errNeedsLinux }

func allocateAllBut(*os.File, int64) error { return errNeedsLinux }
