package restore

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/cluster/snapshot"
	"holdfast/internal/feature/migrate/etcdfile"
	"holdfast/internal/feature/recovery/backup"
	"holdfast/internal/state/machine"
)

// Each kind of source is checked for a newer format before the data directory is opened (O4).

// checkVersion returns newer if this build does not support a machine version, the feature level of a cluster.
func checkVersion(version uint32, newer error) error {
	if version > machine.Latest() {
		return fmt.Errorf("%w: it has cluster format version %d, this build knows up to %d",
			newer, version, machine.Latest())
	}
	return nil
}

// checkBackupFormat returns backup.ErrNewer for a file of a newer format. It reads only the first block of others.
// Damage is left to the restore, which can say what is usable before it.
func checkBackupFormat(fs vfs.FS, dir string, f *backup.File) error {
	err := f.Read(fs, dir, func(chunk []byte) error {
		var head snapshot.Reader
		if err := head.Read(chunk, nil); err != nil {
			return err
		}
		if err := checkVersion(head.Header().MachineVersion, backup.ErrNewer); err != nil {
			return err
		}
		return errKnownFormat
	})
	if errors.Is(err, errKnownFormat) || errors.Is(err, backup.ErrDamaged) {
		return nil
	}
	return err
}

var errKnownFormat = errors.New("the format is known, so the rest of the file need not be read")

// openEtcd opens a snapshot or a backend file, unless it has a newer format.
func openEtcd(path string, o etcdfile.OpenOptions) (*etcdfile.File, error) {
	f, err := etcdfile.Open(path, o)
	if err != nil {
		return nil, err
	}
	if err := f.CheckVersion(); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
