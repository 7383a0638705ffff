package restore

import (
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	bolt "go.etcd.io/bbolt"

	"holdfast/internal/cluster/snapshot"
	"holdfast/internal/config"
	"holdfast/internal/feature/migrate/etcdfile"
	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/feature/recovery/backup"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/machine"
	"holdfast/internal/storage/store"
)

// optionsFor returns the options of a restore from a source into the directory "d" of fs.
func optionsFor(fs vfs.FS, from string) Options {
	members := []config.InitialMember{{Name: "m", PeerURLs: []url.URL{{Scheme: "http", Host: "127.0.0.1:2380"}}}}
	return Options{FS: fs, From: from, DataDir: "d", Name: "m", Members: members, SkipChecksum: true}
}

// checkRefused checks that a restore has ended with the error newer, and has created nothing (O4).
func checkRefused(t *testing.T, o Options, err, newer error) {
	t.Helper()
	if !errors.Is(err, newer) || strings.Contains(err.Error(), "damaged") {
		t.Errorf("the error is %v", err)
	}
	if _, err := o.FS.Stat(o.DataDir); !os.IsNotExist(err) {
		t.Errorf("the data directory was created: %v", err)
	}
}

// A chain of backups is refused as newer if any file has a newer machine version, whatever its records are.
func TestNewerBackup(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, versions := range [][]uint32{{machine.Latest() + 1}, {machine.Latest(), machine.Latest() + 1}} {
		o := optionsFor(vfs.NewMem(), "b")
		dir, err := backup.Open(o.FS, o.From)
		must(err)
		var chain backup.Chain
		for i, version := range versions {
			since := ident.Revision(3 * i)
			file, err := dir.Create(backup.Header{BackupID: 1, Since: since, Time: time.Now()})
			must(err)
			w, err := snapshot.NewWriter(snapshot.Header{
				ID: 5, Cluster: 7, Revision: since + 3, StoreFormat: store.FormatVersion, MachineVersion: version,
			}, file.Write)
			must(err)
			must(errors.Join(w.Add([]byte("zunknown\x00"), []byte("x")), w.Finish()))
			f, err := file.Finish()
			must(err)
			chain = append(chain, f)
		}
		must(dir.Close())
		_, err = Backup(t.Context(), o, chain, 0, nil)
		checkRefused(t, o, err, backup.ErrNewer)
	}
}

// An archive of a newer machine version is refused. No file counts as unusable, so no other state is tried instead.
func TestNewerArchive(t *testing.T) {
	o := optionsFor(vfs.NewMem(), "a")
	plan := archive.Plan{Files: []archive.File{{}}, MachineVersion: machine.Latest() + 1}
	_, err := Archive(t.Context(), o, plan, nil)
	checkRefused(t, o, err, archive.ErrNewer)
	if _, unusable := archive.UnusableFile(err); unusable {
		t.Errorf("a file counts as unusable: %v", err)
	}
}

// A snapshot of an etcd with an unknown storage version is refused, and those of all others are restored.
func TestNewerSnapshot(t *testing.T) {
	versions := map[string]bool{"": false, "3.6.0": false, "3.8.0": false, "3.9.0": true, "3.10.0": true, "4.0.0": true}
	for version, newer := range versions {
		o := optionsFor(vfs.NewMem(), filepath.Join(t.TempDir(), "db"))
		file, err := bolt.Open(o.From, 0o600, &bolt.Options{NoSync: true})
		if err != nil {
			t.Fatal(err)
		}
		err = file.Update(func(tx *bolt.Tx) error {
			_, keysErr := tx.CreateBucket([]byte("key"))
			meta, err := tx.CreateBucket([]byte("meta"))
			if err != nil || version == "" {
				return errors.Join(err, keysErr)
			}
			return errors.Join(keysErr, meta.Put([]byte("storageVersion"), []byte(version)))
		})
		if err := errors.Join(err, file.Close()); err != nil {
			t.Fatal(err)
		}
		if _, err := Run(t.Context(), o); newer {
			checkRefused(t, o, err, etcdfile.ErrNewer)
		} else if err != nil {
			t.Errorf("version %q: %v", version, err)
		}
	}
}
