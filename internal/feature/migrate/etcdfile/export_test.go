package etcdfile

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	bolt "go.etcd.io/bbolt"
	"golang.org/x/sync/errgroup"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/member"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// newStore returns the empty store of a cluster with one member.
func newStore(t testing.TB) *store.DB {
	t.Helper()
	fs := vfs.NewMem()
	cluster, members, err := member.Genesis("test", []member.Member{{PeerURLs: []string{"http://127.0.0.1:2380"}}})
	must(t, err)
	id := ident.Identity{Cluster: cluster, Member: members[0].ID, Incarnation: 1}
	must(t, store.Create(fs, "s", id, func(set func(key, value []byte)) error { machine.Genesis(set, members); return nil }))
	db, err := store.Open(fs, "s", id, store.Options{})
	must(t, err)
	t.Cleanup(func() { _ = db.Close(false) })
	return db
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestFormForEveryEtcd: a snapshot contains nothing that another version of etcd refuses or takes
// for its own (E1). The module parity tests real versions.
func TestFormForEveryEtcd(t *testing.T) {
	kv, err := mvcc.Open(newStore(t), mvcc.Options{})
	must(t, err)
	view, err := kv.View()
	must(t, err)
	snapshot, err := Export(t.Context(), ExportConfig{View: view, Dir: filepath.Join(t.TempDir(), "scratch")})
	must(t, err)
	defer snapshot.Close()
	path := filepath.Join(t.TempDir(), "snapshot.db")
	out, err := os.Create(path)
	must(t, err)
	_, err = io.Copy(out, snapshot)
	must(t, errors.Join(err, out.Close()))
	f, err := Open(path, OpenOptions{})
	must(t, err)
	defer f.Close()
	must(t, f.db.View(func(tx *bolt.Tx) error {
		if v := tx.Bucket(bucketMeta).Get(keyStorageVersion); string(v) != "3.6.0" || snapshot.StorageVersion() != "3.6.0" {
			t.Errorf("the storage is of version %s: etcd 3.6 opens none that is newer", v)
		}
		for _, name := range [][]byte{bucketCluster, bucketMembers, bucketMembersRemoved} {
			if k, _ := tx.Bucket(name).Cursor().First(); k != nil {
				t.Errorf("the bucket %s holds %q of a cluster that is not the restored one", name, k)
			}
		}
		return nil
	}))
}

// A snapshot larger than all buffers holds every version as the store has it (E1).
func TestLargeExport(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	const revisions, puts = 600, 10 // the keys of a revision are not sorted
	db := newStore(t)
	keys := mvcc.NewImporter(db, 0, new(errgroup.Group))
	random := rand.New(rand.NewPCG(1, 2))
	value := make([]byte, 4000)
	versions := map[string]int64{}
	created := map[string]ident.Revision{}
	for i := range revisions * puts {
		for j := range value {
			value[j] = byte(random.Uint32())
		}
		revision, key := ident.Revision(i/puts+2), fmt.Sprint("key", random.IntN(revisions/2), i%puts)
		if versions[key]++; versions[key] == 1 {
			created[key] = revision
		}
		must(t, keys.Add(mvcc.Change{Revision: revision, Sub: uint32(i % puts), Key: []byte(key), Row: mvcc.NewRow([]byte(key), value, created[key], revision, versions[key], 0)}))
	}
	counts, err := keys.Finish(context.Background(), nil)
	must(t, err)
	applied, err := db.Applied()
	must(t, err)
	applied.Revision, applied.LiveKeys, applied.LiveBytes, applied.Versions = revisions+1, counts.LiveKeys, counts.LiveBytes, counts.Versions
	must(t, db.Set(store.AppliedKey(), store.EncodeApplied(applied), pebble.NoSync))
	hash := func(db *store.DB) (*mvcc.Store, string) {
		kv, err := mvcc.Open(db, mvcc.Options{})
		must(t, err)
		sum, compacted, at, err := kv.HashKV(context.Background(), 0)
		must(t, err)
		return kv, fmt.Sprintf("%x, compacted %d, revision %d", sum, compacted, at)
	}
	kv, want := hash(db)
	view, err := kv.View()
	must(t, err)
	snapshot, err := Export(context.Background(), ExportConfig{View: view, Dir: filepath.Join(t.TempDir(), "scratch")})
	must(t, err)
	path := filepath.Join(t.TempDir(), "snapshot.db")
	out, err := os.Create(path)
	must(t, err)
	_, err = io.Copy(out, snapshot)
	must(t, err)
	must(t, out.Close())
	must(t, snapshot.Close())

	f, err := Open(path, OpenOptions{})
	must(t, err)
	defer f.Close()
	back := newStore(t)
	if s, err := f.Import(context.Background(), back, ImportOptions{}); err != nil || s.Changes != revisions*puts {
		t.Fatalf("%d changes came back, %v", s.Changes, err)
	}
	if _, got := hash(back); got != want {
		t.Errorf("it came back as %s, and was %s", got, want)
	}
}
