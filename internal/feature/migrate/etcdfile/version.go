package etcdfile

import (
	"errors"
	"fmt"

	bolt "go.etcd.io/bbolt"
)

// The newest storage version of etcd whose files the tests import.
const (
	newestMajor = 3
	newestMinor = 8
)

// ErrNewer means that a file has a storage version that this build does not know.
var ErrNewer = errors.New("it has a newer format than this release of Holdfast reads")

// CheckVersion returns ErrNewer if the file may have records that an import would not understand, and would drop.
// etcd refuses such a file too. Before 3.6, files have no version.
func (f *File) CheckVersion() error {
	return f.view(func(tx *bolt.Tx) error {
		var major, minor int
		_, _ = fmt.Sscanf(string(get(tx, bucketMeta, keyStorageVersion)), "%d.%d", &major, &minor)
		if major < newestMajor || major == newestMajor && minor <= newestMinor {
			return nil
		}
		return fmt.Errorf("%s: %w: its storage version is %d.%d, this build knows up to %d.%d; use a later release, "+
			"or downgrade that etcd first", f.path, ErrNewer, major, minor, newestMajor, newestMinor)
	})
}
