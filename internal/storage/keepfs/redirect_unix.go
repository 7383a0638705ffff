//go:build unix

package keepfs

import "golang.org/x/sys/unix"

// redirect atomically makes the descriptor fd refer to the open file of to.
func redirect(fd, to uintptr) error {
	defer unix.CloseOnExec(int(fd))
	return unix.Dup2(int(to), int(fd))
}
