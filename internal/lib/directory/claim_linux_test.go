package directory

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// An operator who deletes the lock file of a running owner lets nobody in. The lock still ends with its owner.
func TestDeletedLockFile(t *testing.T) {
	dir := t.TempDir()
	said, end := other(t, dir, false)
	if err := os.Remove(filepath.Join(dir, "LOCK")); said != "taken" || err != nil {
		t.Fatal(said, err)
	}
	for range 2 { // the first attempt makes a new file
		if _, err := Take(vfs.Default, dir, "LOCK"); !errors.Is(err, ErrHeld) {
			t.Errorf("beside the owner: %v", err)
		}
	}
	end()
	expectOther(t, dir, "taken")
}
