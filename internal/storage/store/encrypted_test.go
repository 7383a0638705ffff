package store

import (
	"errors"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"holdfast/internal/lib/crypt"
	"holdfast/internal/storage/cryptfs"
)

// testKey is not nil while TestEncrypted runs.
var testKey *crypt.DataKey

// keyed returns the file system for a store in fs.
func keyed(fs vfs.FS) vfs.FS {
	if testKey == nil {
		return fs
	}
	return cryptfs.New(fs, testKey)
}

// TestEncrypted runs the tests of crashes and damage with an encrypted store.
func TestEncrypted(t *testing.T) {
	if testing.Short() {
		t.Skip("the same tests run without encryption")
	}
	testKey = crypt.NewDataKey()
	defer func() { testKey = nil }()
	t.Run("interrupted creation", TestCreateInterrupted)
	t.Run("power cuts", TestPowerCuts)
	t.Run("failed writes", TestFailedWrites)
	t.Run("torn files", TestTornFiles)
	t.Run("damaged headers", damagedHeaders)
	if os.Getenv("HOLDFAST_ALL_ENCRYPTED") != "" {
		t.Run("flipped bytes", TestFlippedByte)
	}
}

// TestTornFiles cuts the power before each sync. What was not synced of each file is cut off at a random byte, or
// reads as zeros. In an encrypted file that may hit the header, and zeros are decrypted to random bytes.
func TestTornFiles(t *testing.T) {
	mem, rng := vfs.NewCrashableMem(), rand.New(rand.NewPCG(1, 2))
	var mu sync.Mutex
	var disks []*vfs.MemFS
	h := buildHistory(t, errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind != errorfs.OpFileSync && op.Kind != errorfs.OpFileSyncData {
			return nil
		}
		mu.Lock()
		defer mu.Unlock()
		written := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rng})
		synced := mem.CrashClone(vfs.CrashCloneCfg{}) // the later clone, so that it has all syncs that written relies on
		names, _ := written.List("data/store")
		for _, name := range names {
			durable, _ := synced.UnsafeGetFileDataBuffer("data/store/" + name)
			if size := fileSize(t, written, "data/store/"+name); size > len(durable) && op.Path == "data/store/"+name {
				keep := len(durable) + rng.IntN(size-len(durable))
				disks = append(disks,
					altered(t, written, name, func(b []byte) []byte { return b[:keep] }),
					altered(t, written, name, func(b []byte) []byte { clear(b[keep:]); return b }),
					altered(t, written, name, func(b []byte) []byte { clear(b[len(durable):]); return b }))
			}
		}
		return nil
	})), 3)
	opened := 0
	for i, disk := range disks {
		db, err := Open(keyed(disk), "data/store", testIdentity, Options{})
		if errors.Is(err, ErrAbsent) || errors.Is(err, ErrUnfinished) {
			continue // Create had not finished
		}
		if err != nil {
			t.Fatalf("disk %d: %v", i, err)
		}
		opened++
		if a, err := db.Applied(); err != nil || contents(t, db) != h[a.Position.Index] {
			t.Errorf("disk %d: the store stands at %v and does not hold what it did there: %v", i, a.Position, err)
		}
		db.Close(false)
	}
	if opened < 20 {
		t.Errorf("only %d of %d disks had a whole store", opened, len(disks))
	}
}

// damagedHeaders checks that damage in the header of an encrypted file is a Corruption, which leads to a repair.
func damagedHeaders(t *testing.T) {
	fs := vfs.NewMem()
	buildHistory(t, fs, 5)
	// No read would open a blob file whose values are all replaced. The merge removes those.
	merged := testOpen(t, fs, Options{})
	mustAll(t, merged.Compact(t.Context(), firstKey, lastKey, false))
	merged.awaitCleaner()
	mustAll(t, merged.Close(false))
	names, _ := fs.List("data/store")
	found := 0
	for _, name := range names {
		if !IsDataFile(name) {
			continue
		}
		found++
		damaged := keyed(flip(t, fs, name, 30, 1))
		if broken, err := Check(damaged, "data/store"); err != nil || len(broken) != 1 || !strings.HasSuffix(broken[0].File, name) {
			t.Errorf("the check of %s finds %v, %v", name, broken, err)
		}
		db, err := Open(damaged, "data/store", testIdentity, Options{})
		if err == nil {
			_, err = readAll(db)
			db.Close(false)
		}
		if !errors.As(err, new(*Corruption)) || !strings.Contains(err.Error(), name) {
			t.Errorf("reading %s fails with %v", name, err)
		}
	}
	if found < 2 {
		t.Errorf("the store has the files %v", names)
	}
}
