package etcdfile

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/mvcc"
)

// BenchmarkImport imports snapshots of 50 MB into a store in memory.
func BenchmarkImport(b *testing.B) {
	for _, in := range []snapshotShape{
		{name: "loaded", puts: 400_000, keys: 400_000, perRevision: 128, valueBytes: 44},
		{name: "shuffled", puts: 400_000, keys: 400_000, perRevision: 1, valueBytes: 44, shuffled: true},
		{name: "overwritten", puts: 400_000, keys: 20_000, perRevision: 1, valueBytes: 44, shuffled: true},
		{name: "objects", puts: 25_000, keys: 15_000, perRevision: 1, valueBytes: 2000, shuffled: true},
	} {
		b.Run(in.name, func(b *testing.B) {
			f, err := Open(in.save(b), OpenOptions{})
			must(b, err)
			defer f.Close()
			b.ReportAllocs()
			for b.Loop() {
				if s, err := f.Import(b.Context(), newStore(b), ImportOptions{}); err != nil || s.Keys != int64(in.keys) {
					b.Fatalf("%d keys, %v", s.Keys, err)
				}
			}
		})
	}
}

// snapshotShape describes a snapshot whose puts go round its keys.
type snapshotShape struct {
	name                                string
	puts, keys, perRevision, valueBytes int
	shuffled                            bool
}

// save writes the snapshot, and returns its path.
func (in snapshotShape) save(t testing.TB) string {
	file, err := vfs.NewMem().Create("spool", vfs.WriteCategoryUnspecified)
	must(t, err)
	s := &sorter{spool: &spool{file: file, room: func(int64) error { return nil }}}
	random, value := rand.NewChaCha8([32]byte{}), make([]byte, in.valueBytes)
	shuffled := rand.New(random).Perm(in.keys)
	revisionOf := func(put int) ident.Revision { return ident.Revision(2 + put/in.perRevision) }
	for put := range in.puts {
		first := put % in.keys
		n := first
		if in.shuffled {
			n = shuffled[first]
		}
		key := fmt.Appendf(nil, "/svc/team-%02d/app-%04d/setting-%03d", n/40_000, n/500%80, n%500)
		_, _ = random.Read(value)
		row := mvcc.NewRow(key, value, revisionOf(first), revisionOf(put), int64(1+put/in.keys), 0)
		must(t, s.add(mvcc.Change{Revision: row.Mod, Sub: uint32(put % in.perRevision), Key: key, Row: row}))
	}
	must(t, s.flush())
	c := &content{spool: s.spool, runs: map[string][]run{string(bucketKey): s.runs}}
	snapshot, err := openSnapshot(t.Context(), vfs.NewMem(), "dir", c, nil)
	must(t, err)
	path := filepath.Join(t.TempDir(), "snapshot.db")
	out, err := os.Create(path)
	must(t, err)
	_, err = io.Copy(out, snapshot)
	must(t, errors.Join(err, out.Close(), snapshot.Close()))
	return path
}
