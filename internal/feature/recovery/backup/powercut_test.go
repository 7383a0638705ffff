package backup

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestFirstBackupSurvivesAPowerCut: a finished backup is durable (K1), even the first one in a
// directory that Open has created.
func TestFirstBackupSurvivesAPowerCut(t *testing.T) {
	fs := vfs.NewCrashableMem()
	d, err := Open(fs, "backups/holdfast")
	check(t, err)
	f := write(t, d, 0, 10)
	check(t, errors.Join(d.Close()))
	afterCut := fs.CrashClone(vfs.CrashCloneCfg{})
	chains, err := List(afterCut, "backups/holdfast")
	if err != nil || len(chains) != 1 {
		t.Fatalf("after a power cut %s is gone: %v", f.Name, err)
	}
	// The list also has damaged files, so only a read shows that the contents have survived.
	check(t, chains[0][0].Read(afterCut, "backups/holdfast", func([]byte) error { return nil }))
}
