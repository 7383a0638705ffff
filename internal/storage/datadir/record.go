package datadir

import (
	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/crypt"
)

// RecordDir returns the path of the directory with the record of events and load. It may not exist.
func (d *Dir) RecordDir() string { return d.join(recordName) }

// FindRecord returns the file system that reads the record of the data directory at root, and the record's path. ring
// has the master keys, if the directory is encrypted. It takes no lock and needs neither the log nor the store, so it
// also works for a member that runs or cannot start. That is safe, because the record's files are only appended to.
func FindRecord(fs vfs.FS, root string, ring *crypt.Keyring) (vfs.FS, string, error) {
	path, err := Locate(fs, root, false)
	if err != nil {
		return nil, "", err
	}
	d := &Dir{fs: fs, root: root, path: path, options: Options{ReadOnly: true, Keys: KeyOptions{Ring: ring}}}
	made, err := d.readFormat()
	if err != nil {
		return nil, "", err
	}
	if !made {
		return nil, "", newOpenError(ErrMissing,
			"There is no data directory of Holdfast at %s: check --data-dir.", root)
	}
	if err := d.unwrapKey(); err != nil {
		return nil, "", err
	}
	return d.Encrypting(fs), d.RecordDir(), nil
}
