//go:build !linux

package keyspace

import "os/exec"

// runTied is cmd.Run. Only on Linux is the child killed if this process dies.
func runTied(cmd *exec.Cmd) error { return cmd.Run() }
