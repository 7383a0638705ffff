package machine

import (
	"io"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/cluster/snapshot"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// send builds a store on fs from a snapshot of r in its current state.
func send(t *testing.T, db *store.DB, fs vfs.FS) {
	t.Helper()
	source, err := snapshot.Open(db, 1)
	if err != nil {
		t.Fatal(err)
	}
	defer source.Close()
	if err := fs.MkdirAll("store", 0o700); err != nil {
		t.Fatal(err)
	}
	b := snapshot.NewBuilder(fs, "store", testIdentity,
		snapshot.Expected{ID: 1, Cluster: testIdentity.Cluster, Position: source.Header().Position}, snapshot.BuilderOptions{TableBytes: 100_000})
	for n := uint64(0); ; n++ {
		chunk, err := source.Chunk(n)
		if err == io.EOF {
			break
		}
		if err == nil {
			err = b.Write(n, chunk)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := b.Finish(); err != nil {
		t.Fatal(err)
	}
}

// copyPresent returns a store with the present records of db, also those of an incomplete batch.
func copyPresent(t *testing.T, db *store.DB) *store.DB {
	t.Helper()
	fs := vfs.NewMem()
	err := store.Create(fs, "copy", db.Identity, func(set func(key, value []byte)) error {
		return store.Walk(db, nil, "copy the store", func(key, value []byte) error {
			set(key, value)
			return nil
		})
	})
	if err != nil {
		t.Fatal(err)
	}
	copied, err := store.Open(fs, "copy", db.Identity, store.Options{})
	if err != nil {
		t.Fatal(err)
	}
	return copied
}

// A snapshot is taken in the middle of a command that does not fit into one batch. It has the state before
// that batch (batch.B5). The snapshot of an older release has a part of the command, which the receiver
// undoes, as after a crash (I2). With both, the receiver reaches the same state as the sender.
func TestSnapshotInTheMiddle(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	mo := mvcc.Options{SpillBytes: 24 << 10, PendingRows: 700, EventBytes: 64 << 10}
	type moment struct {
		fs    *vfs.MemFS
		at    int
		whole bool
	}
	var moments []moment
	var r *harness
	at, spills := 0, 0
	r = createHarness(t, vfs.NewMem(), mo, Options{Spilled: func() {
		if spills++; spills%3 == 0 {
			m, db := moment{vfs.NewMem(), at, spills%9 == 0}, r.db
			if !m.whole {
				db = copyPresent(t, db)
				defer db.Close(false)
			}
			send(t, db, m.fs)
			moments = append(moments, m)
		}
	}})
	var want []string
	var states []store.Applied
	entries := bigEntries(r, false)
	for i, data := range entries {
		at = i
		r.apply(data)
		want, states = append(want, r.dump()), append(states, r.State())
	}
	r.close(false)
	taken := 0
	for n, m := range moments {
		second := openHarness(t, m.fs, mo, Options{})
		// A snapshot has no local records, so its receiver counts the keys again.
		if err := second.CountKeys(func() error { return nil }); err != nil {
			t.Fatal(err)
		}
		if second.cursor != nil {
			taken++
			if m.whole {
				t.Errorf("moment %d: the snapshot has a part of a command", n)
			}
		}
		last := min(m.at+1, len(entries)-1)
		for i := int(second.Applied().Index) - 1; i <= last; i++ {
			second.apply(entries[i])
			if i >= m.at {
				if d := second.dump(); d != want[i] {
					t.Fatalf("moment %d: entry %d gives\n%s\nwant\n%s", n, i, d, want[i])
				}
			}
		}
		if second.State() != states[last] {
			t.Errorf("moment %d: the member stands at %+v, the sender at %+v", n, second.State(), states[last])
		}
		second.close(false)
	}
	if taken < 5 {
		t.Errorf("only %d of %d snapshots were taken in the middle of a command", taken, len(moments))
	}
}
