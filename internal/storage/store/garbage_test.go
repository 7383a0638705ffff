package store

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/testkit/fakedisk"
)

// reclaim frees the space of deleted records, as the owner of a store does.
func reclaim(t *testing.T, db *DB) error {
	return errors.Join(db.Merge(t.Context()), db.FreeWaste(t.Context()))
}

func separateAll(t *testing.T, db *DB) (err error) {
	for err == nil && db.NeedsSeparating() {
		err = db.SeparateStep(t.Context(), func() {})
	}
	return err
}

// What a snapshot or an iterator keeps is reported as pinned, and is freed after it, also across a restart.
func TestPinnedSpace(t *testing.T) {
	const half = largeRecords / 2 * 3 * LargeValueBytes
	for _, reader := range []string{"snapshot", "snapshot and restart", "iterator"} {
		disk := fakedisk.New(fakedisk.Large)
		db := withLargeValues(t, disk)
		var pin io.Closer
		if reader == "iterator" {
			pin, _ = db.NewIter(nil)
		} else {
			pin = db.Snapshot()
		}
		for i := 0; i < largeRecords; i += 2 {
			mustAll(t, db.Delete(filledKey(i), pebble.NoSync))
		}
		mustAll(t, reclaim(t, db))
		db.awaitCleaner()
		if g, err := db.Garbage(); err != nil || g.Pinned < half*9/10 || g.Files < 2*half {
			t.Errorf("beside the %s: %+v, %v", reader, g, err)
		}
		if mustAll(t, pin.Close()); reader == "snapshot and restart" {
			mustAll(t, db.Close(true))
			db = testOpen(t, disk, Options{})
		}
		g, err := db.Garbage()
		for try := 0; err == nil && g.Wasteful && try < 3; try++ {
			mustAll(t, db.FreeWaste(t.Context()))
			g, err = db.Garbage()
		}
		if left := db.Bytes().Versions; err != nil || g.Wasteful || left > half*11/10 {
			t.Errorf("after the %s, %d bytes are left: %+v, %v", reader, left, g, err)
		}
	}
}

// Large values move into blob files although small ones lie between them, and later writes have blob files already.
func TestSeparateMixedValues(t *testing.T) {
	fs := vfs.NewMem()
	mustAll(t, Create(fs, "data/store", testIdentity, nil))
	db := testOpen(t, fs, Options{LevelBytes: 512 << 10})
	for i := range 20 * largeRecords {
		value := []byte("small")
		if i%20 == 0 {
			value = largeValue(i / 20)
		}
		mustAll(t, db.Set(filledKey(i), value, pebble.NoSync))
	}
	mustAll(t, db.Compact(t.Context(), firstKey, lastKey, false))
	db.UseBlobs()
	mustAll(t, db.Set(filledKey(1001), largeValue(1), pebble.NoSync), db.Flush(), separateAll(t, db))
	if m := db.Metrics().BlobFiles; m.ReferencedValueSize != (largeRecords+1)*3*LargeValueBytes {
		t.Errorf("the blob files have %+v", m)
	}
	mustAll(t, db.Close(true))
	db = testOpen(t, fs, Options{})
	mustAll(t, db.SeparateStep(t.Context(), func() { t.Error("the store is read again after a restart") }))
}

// Merges, rewrites and purges in random order change no record. After a purge no file has a deleted value.
func TestRewritesKeepRecords(t *testing.T) {
	for seed := range byte(4) {
		noise := rand.NewChaCha8([32]byte{seed})
		random, fs := rand.New(noise), vfs.NewMem()
		mustAll(t, Create(fs, "data/store", testIdentity, nil))
		db := testOpen(t, fs, Options{MemTableBytes: 256 << 10, LevelBytes: 128 << 10})
		db.UseBlobs()
		ledger := make(map[string][]byte)
		var deleted [][]byte
		for step := range 600 {
			// Keys have many versions, so that spans also end between two versions of one key.
			key := append(filledKey(random.IntN(6)), 0, 0, 0, 0, 0, 0, 0, byte(random.IntN(40)), 9)
			if old := ledger[string(key)]; old != nil {
				deleted = append(deleted, old[16:48])
				ledger[string(key)] = nil
				mustAll(t, db.Delete(key, pebble.NoSync))
			} else {
				value := make([]byte, 100+random.IntN(3*LargeValueBytes))
				_, _ = noise.Read(value)
				ledger[string(key)] = value
				mustAll(t, db.Set(key, value, pebble.NoSync))
			}
			if step%50 == 0 && random.IntN(3) == 0 {
				mustAll(t, reclaim(t, db))
			}
		}
		mustAll(t, db.Purge(t.Context(), func() error { db.awaitCleaner(); return nil }))
		for key, want := range ledger {
			if got, _, err := Get(db, []byte(key), "read"); err != nil || !bytes.Equal(got, want) {
				t.Fatalf("seed %d: %q has %d bytes instead of %d: %v", seed, key, len(got), len(want), err)
			}
		}
		mustAll(t, db.Close(false))
		names, _ := fs.List("data/store")
		for _, name := range names {
			f, err := fs.Open("data/store/" + name)
			mustAll(t, err)
			content, err := io.ReadAll(f)
			mustAll(t, err, f.Close())
			for _, value := range deleted {
				if bytes.Contains(content, value) {
					t.Fatalf("seed %d: %s has a deleted value", seed, name)
				}
			}
		}
	}
}
