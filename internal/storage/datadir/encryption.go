package datadir

import (
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/crypt"
)

// Encryption says how a data directory is protected.
type Encryption struct {
	// Made reports that the directory holds a member.
	Made bool
	// Wrappings name the master keys, of which any one opens the directory. There are none if it is not encrypted.
	Wrappings []crypt.Wrapping
	// PlainCopies are the folders within the data directory that have the unencrypted data of an earlier member.
	PlainCopies []string
	// RotationError is why the last Rewrap has failed, or nil.
	RotationError error
}

// Encrypted reports whether the directory is encrypted.
func (e Encryption) Encrypted() bool { return len(e.Wrappings) > 0 }

// ReadEncryption describes the data directory at root. It needs no key, changes nothing, and also works while a member
// has the directory open.
func ReadEncryption(fs vfs.FS, root string) (Encryption, error) {
	path, err := Locate(fs, root, false)
	if err != nil {
		return Encryption{}, err
	}
	d := &Dir{fs: fs, root: root, path: path}
	made, err := d.readFormat()
	d.fresh = !made
	return d.Encryption(), err
}

// Encryption describes the directory. It may run concurrently with any other method but Init.
func (d *Dir) Encryption() Encryption {
	e := Encryption{Made: !d.fresh, PlainCopies: d.plainCopies()}
	d.keys.Lock()
	defer d.keys.Unlock()
	e.Wrappings, e.RotationError = slices.Clone(d.keys.wrappings), d.keys.failure
	return e
}

// plainCopies returns etcd's old files, and the folders of removed members that have no KEYS.
func (d *Dir) plainCopies() []string {
	removed, _ := d.SetAsideCopies() // Encryption describes what can be read
	return append(d.EtcdCopies(), slices.DeleteFunc(removed, func(path string) bool {
		_, err := d.fs.Stat(d.fs.PathJoin(path, keysName))
		return err == nil
	})...)
}
