package admin

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/datadir"
	"holdfast/internal/storage/store"
)

// "hashkv" warns of a quarantine, and gives no hash for the placeholder of a repair.
func TestHashInQuarantine(t *testing.T) {
	path, id := t.TempDir(), ident.Identity{Cluster: 1, Member: 2}
	dir, err := datadir.Open(vfs.Default, path, datadir.Options{})
	check(t, err)
	create := func(logDir, storeDir string) error {
		return errors.Join(os.MkdirAll(logDir, 0o700), store.Create(vfs.Default, storeDir, id, nil))
	}
	check(t, errors.Join(dir.Init(id, "m", create), dir.Close()))
	for _, damaged := range []bool{false, true} {
		dir, err := datadir.Open(vfs.Default, path, datadir.Options{})
		check(t, err)
		check(t, errors.Join(dir.SetQuarantine("it differs", damaged), dir.Close()))
		hash := new(tool).hashCommand()
		var out, notes strings.Builder
		hash.SetArgs([]string{path})
		hash.SetOut(&out)
		hash.SetErr(&notes)
		err = hash.Execute()
		warned := strings.Contains(notes.String(), "in quarantine, so its keys may be wrong: it differs")
		if errors.Is(err, errPlaceholder) != damaged || (err == nil && warned) == damaged {
			t.Errorf("damaged=%v: %v; it prints %q and %q", damaged, err, out.String(), notes.String())
		}
	}
}
