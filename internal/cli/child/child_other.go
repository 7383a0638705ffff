//go:build !linux

package child

import "os/exec"

// dieWithParent does nothing, because only Linux has the means.
func dieWithParent(*exec.Cmd) {}
