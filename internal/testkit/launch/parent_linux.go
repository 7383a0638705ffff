package launch

import (
	"os/exec"
	"syscall"
)

// Tie makes the kernel kill the process of cmd when this one ends, even after SIGKILL. cmd must not
// have been started. For the kernel, the parent is the thread that has started the process. Go ends
// a thread only together with a goroutine that is locked to it. Filters of system calls end
// arbitrary threads in that way. A program that has those must use Start, which reserves its thread.
func Tie(cmd *exec.Cmd) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
}
