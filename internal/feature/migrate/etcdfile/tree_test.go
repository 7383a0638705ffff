package etcdfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/mvcc"
)

// spooled returns a snapshot whose bucket of users has these records, spread over three runs, and the spool's path.
func spooled(t *testing.T, keys, values [][]byte) (*Snapshot, string) {
	dir := t.TempDir()
	path := filepath.Join(dir, "spool")
	file, err := vfs.Default.Create(path, vfs.WriteCategoryUnspecified)
	must(t, err)
	c := &content{spool: &spool{file: file, room: func(int64) error { return nil }}, runs: map[string][]run{}}
	const runs = 3
	for first := range runs {
		r, err := c.spool.addRun((len(keys)-first+runs-1)/runs, func(i int) ([]byte, []byte) {
			return keys[first+i*runs], values[first+i*runs]
		})
		must(t, err)
		c.runs[string(bucketAuthUsers)] = append(c.runs[string(bucketAuthUsers)], r)
	}
	s, err := openSnapshot(t.Context(), vfs.Default, dir, c, nil)
	must(t, err)
	return s, path
}

// openWithBbolt reads and closes a snapshot, and opens its file.
func openWithBbolt(t *testing.T, s *Snapshot) *bolt.DB {
	file, err := io.ReadAll(s)
	must(t, errors.Join(err, s.Close()))
	path := filepath.Join(t.TempDir(), "db")
	must(t, os.WriteFile(path, file[:s.Size()], 0o600))
	db, err := bolt.Open(path, 0o600, &bolt.Options{NoSync: true, NoGrowSync: true})
	must(t, err)
	return db
}

// bbolt finds no fault in trees of any height, finds each record, and can delete from their ends (E1). Long keys make
// high trees of few records, and each count ends the levels at another point.
func TestBboltAcceptsEveryTree(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for count := range 150 {
		var keys, values [][]byte
		keyBytes := []int{0, 900, 1300, 5000}[count%4]
		for i := range count {
			keys = append(keys, fmt.Appendf(nil, "%04d%*s", i, keyBytes, ""))
			values = append(values, bytes.Repeat([]byte{byte(i)}, random.IntN(1<<random.IntN(15))))
		}
		s, _ := spooled(t, keys, values)
		db := openWithBbolt(t, s)
		for range min(count, 5) + 1 {
			must(t, db.Update(func(tx *bolt.Tx) error {
				for err := range tx.Check() {
					t.Errorf("%d records: %v", count, err)
				}
				b := tx.Bucket(bucketAuthUsers)
				if n := b.Stats().KeyN; n != len(keys) {
					t.Errorf("%d of %d records are there", n, len(keys))
				}
				for i, key := range keys {
					if k, v := b.Cursor().Seek(key); !bytes.Equal(k, key) || !bytes.Equal(v, values[i]) {
						t.Errorf("record %d of %d is wrong", i, count)
					}
				}
				if len(keys) == 0 {
					return nil
				}
				last := keys[len(keys)-1]
				keys = keys[:len(keys)-1]
				return b.Delete(last)
			}))
		}
		must(t, db.Close())
	}
}

// A temporary file that the disk has damaged gives an error, and no checksum that would vouch for wrong pages.
func TestDamagedSpool(t *testing.T) {
	var keys, values [][]byte
	random := rand.NewChaCha8([32]byte{})
	for i := range 300 {
		value := make([]byte, 10_000)
		_, _ = random.Read(value)
		keys, values = append(keys, fmt.Appendf(nil, "%04d", i)), append(values, value)
	}
	s, path := spooled(t, keys, values)
	defer s.Close()
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	must(t, err)
	_, err = file.WriteAt([]byte("damage"), s.ScratchBytes()-1000) // the goroutine waits far before this
	must(t, errors.Join(err, file.Close()))
	if n, err := io.Copy(io.Discard, s); err == nil || n >= s.Size() {
		t.Errorf("%d of %d bytes were read, with the error %v", n, s.Size(), err)
	}
}

// Versions of one revision without numbers get them in the order of their keys, also across runs.
func TestVersionsWithoutOrderAreNumbered(t *testing.T) {
	file, err := vfs.NewMem().Create("spool", vfs.WriteCategoryUnspecified)
	must(t, err)
	s := &sorter{spool: &spool{file: file, room: func(int64) error { return nil }}}
	const keys = 600
	for i := range keys {
		key, rev := fmt.Appendf(nil, "%04d", i), ident.Revision(2+i%2)
		must(t, s.add(mvcc.Change{Revision: rev, Key: key, Row: mvcc.NewRow(key, nil, rev, rev, 1, 0)}))
		if i%200 == 199 {
			must(t, s.flush())
		}
	}
	c := &content{spool: s.spool, runs: map[string][]run{string(bucketKey): s.runs}}
	snapshot, err := openSnapshot(t.Context(), vfs.NewMem(), "dir", c, nil)
	must(t, err)
	db := openWithBbolt(t, snapshot)
	defer db.Close()
	seen := 0
	must(t, db.View(func(tx *bolt.Tx) error {
		return each(tx, bucketKey, func(k, v []byte) error {
			c, err := decodeChange(k, v, new(mvccpb.KeyValue))
			if want := fmt.Sprintf("%04d", int(c.Revision-2)+2*int(c.Sub)); string(c.Key) != want {
				t.Errorf("change %d of revision %d has the key %s", c.Sub, c.Revision, c.Key)
			}
			seen++
			return err
		})
	}))
	if seen != keys {
		t.Errorf("%d of %d versions are there", seen, keys)
	}
}
