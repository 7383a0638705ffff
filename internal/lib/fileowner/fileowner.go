// Package fileowner notices when a process would leave files that the owner of their directory cannot read, as when
// root runs a command for a service. A command that changes the service's own files calls Check and refuses. One that
// creates files prints the Warning.
package fileowner

import (
	"fmt"
	"os"
	"path/filepath"

	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/shell"
)

// Check returns an error if a directory belongs to another user, who could not read the files that this
// process would write there. It leaves it to the caller's next step to report a missing directory.
func Check(dir string) error {
	owner, err := directory.Owner(dir)
	if err != nil || owner == uint32(max(os.Geteuid(), 0)) { // the id is -1 on Windows
		return nil
	}
	name := directory.UserName(owner)
	return fmt.Errorf("%s belongs to %s: run the command as that user, such as with \"%s\"",
		dir, name, shell.Command("sudo", "-u", name))
}

// Warning returns a warning if this process is root's, and writes at a path that belongs to another user or lies
// in a directory of one. That user cannot read root's private files. Otherwise the result is empty.
//
// Root does not give such files away by itself: the other user could redirect a chown with a symbolic link.
func Warning(written string) string {
	path, err := filepath.Abs(written)
	if err != nil || written == "" || os.Geteuid() != 0 {
		return ""
	}
	for ; path != filepath.Dir(path); path = filepath.Dir(path) {
		if owner, err := directory.Owner(path); err == nil && owner != 0 {
			name := directory.UserName(owner)
			return fmt.Sprintf("the new files belong to root, but %s belongs to %s. "+
				"If that user needs them, first run: %s", path, name, shell.Command("chown", "-R", name, written))
		}
	}
	return ""
}
