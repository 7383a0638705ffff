// Package child starts the commands that users give after "--".
package child

import (
	"os/exec"
	"runtime"
)

// Start starts cmd, and returns a channel that gets the result of its Wait. On Linux, a tied child is killed if this
// process dies. Its own children are not.
func Start(cmd *exec.Cmd, tied bool) (<-chan error, error) {
	if tied {
		dieWithParent(cmd)
	}
	started, ended := make(chan error), make(chan error, 1)
	go func() {
		// For Linux, the parent is the thread that has started the child. The lock keeps Go from ending that thread.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		if started <- err; err == nil {
			ended <- cmd.Wait()
		}
	}()
	return ended, <-started
}
