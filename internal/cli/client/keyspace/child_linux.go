package keyspace

import (
	"os/exec"
	"runtime"
	"syscall"
)

// runTied is cmd.Run for a child that is killed if this process dies. Its own children are not.
func runTied(cmd *exec.Cmd) error {
	// Linux sends the signal when the thread that has started the child ends, so that thread must outlast the child.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd.Run()
}
