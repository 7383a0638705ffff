package restore

import (
	"errors"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/cluster/snapshot"
	"holdfast/internal/config"
	"holdfast/internal/feature/recovery/backup"
	"holdfast/internal/state/machine"
	"holdfast/internal/storage/store"
)

// A backup of a newer machine version is refused as newer, whatever its records are.
func TestNewerBackup(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	fs := vfs.NewMem()
	dir, err := backup.Open(fs, "b")
	must(err)
	file, err := dir.Create(backup.Header{BackupID: 1, Time: time.Now()})
	must(err)
	w, err := snapshot.NewWriter(snapshot.Header{ID: 5, Cluster: 7, Revision: 3, StoreFormat: store.FormatVersion, MachineVersion: machine.Latest() + 1}, file.Write)
	must(err)
	must(errors.Join(w.Add([]byte("zunknown\x00"), []byte("x")), w.Finish()))
	f, err := file.Finish()
	must(errors.Join(err, dir.Close()))
	o := Options{FS: fs, From: "b", DataDir: "d", Name: "m", Members: []config.InitialMember{{Name: "m", PeerURLs: []url.URL{{Scheme: "http", Host: "127.0.0.1:2380"}}}}}
	if _, err := Backup(t.Context(), o, backup.Chain{f}, 0, nil); !errors.Is(err, backup.ErrNewer) || strings.Contains(err.Error(), "damaged") {
		t.Errorf("the error is %v", err)
	}
}
