package datadir

import (
	"fmt"
	"os"
)

// Modes reads and changes the permissions of files, which vfs.FS does not support.
type Modes struct {
	// Get returns the mode of a file or directory.
	Get func(path string) (os.FileMode, error)
	// Set changes the permissions of a file or directory.
	Set func(path string, mode os.FileMode) error
}

// OSModes returns the Modes for files of the operating system, to be used with vfs.Default.
func OSModes() Modes {
	return Modes{
		Get: func(path string) (os.FileMode, error) {
			info, err := os.Stat(path)
			if err != nil {
				return 0, err
			}
			return info.Mode(), nil
		},
		Set: os.Chmod,
	}
}

// checkModes warns about a directory that other users can access, or refuses it.
func (d *Dir) checkModes() error {
	if d.options.Modes.Get == nil {
		return nil
	}
	mode, err := d.options.Modes.Get(d.root)
	if err != nil {
		return fmt.Errorf("read the permissions of the data directory %s: %w", d.root, err)
	}
	if mode.Perm()&0o077 == 0 {
		return nil
	}
	sentence := fmt.Sprintf("The data directory %s is open to other users (its mode is %04o): run \"chmod 700 %s\".", d.root, mode.Perm(), d.root)
	if d.options.StrictPermissions {
		return newOpenError(ErrPermissions, "%s With --strict-permissions the member does not start until you do.", sentence)
	}
	d.warn("%s", sentence)
	return nil
}

// restrictMode removes the permissions of other users from a file. It ignores errors, because some file
// systems have no permissions, and the permissions of the directory protect the file too.
func (d *Dir) restrictMode(path string) {
	if d.options.Modes.Set != nil {
		_ = d.options.Modes.Set(path, 0o600)
	}
}
