//go:build !linux

package launch

import "os/exec"

// Tie does nothing on this system. If the test process is killed, its processes keep running.
func Tie(*exec.Cmd) {}
