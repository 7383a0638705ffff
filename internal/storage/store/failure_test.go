package store

import (
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// failingStore opens a store on a file system that fails writes and syncs of files whose names
// contain part, once the switch is set.
func failingStore(t *testing.T, part string, failure error) (db *DB, mem *vfs.MemFS, broken *atomic.Bool, told chan error) {
	t.Helper()
	mem = vfs.NewCrashableMem()
	if err := Create(keyed(mem), "data/store", testIdentity, nil); err != nil {
		t.Fatal(err)
	}
	broken, told = new(atomic.Bool), make(chan error, 8)
	fs := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		write := op.Kind == errorfs.OpFileWrite || op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData || op.Kind == errorfs.OpCreate
		if broken.Load() && write && strings.Contains(op.Path, part) {
			return failure
		}
		return nil
	}))
	db, err := Open(keyed(fs), "data/store", testIdentity, Options{OnFailure: func(err error) { told <- err }})
	if err != nil {
		t.Fatal(err)
	}
	return db, mem, broken, told
}

// If the disk refuses to write or sync a table or the MANIFEST, the owner is told once, with the
// cause. Flush returns the error instead of waiting forever, Close returns, and a power cut leaves
// what was durable before (store.S4).
func TestFailedWrites(t *testing.T) {
	parts := []string{".sst", "MANIFEST"}
	if testBlobs {
		parts = []string{".blob"}
	}
	for _, part := range parts {
		for _, failure := range []error{syscall.ENOSPC, syscall.EIO} {
			t.Run(part+" "+failure.Error(), func(t *testing.T) {
				db, mem, broken, told := failingStore(t, part, failure)
				if err := errors.Join(apply(db, 1), db.Flush(), apply(db, 2)); err != nil {
					t.Fatal(err)
				}
				broken.Store(true)
				if err := db.Flush(); !errors.Is(err, failure) {
					t.Errorf("the flush says %v", err)
				}
				select {
				case err := <-told:
					if !errors.Is(err, failure) {
						t.Errorf("the owner is told %v", err)
					}
				case <-time.After(time.Minute):
					t.Fatal("the owner is not told")
				}
				if p, err := db.Durable(); err != nil || p.Index != 1 {
					t.Errorf("durable is %v, %v", p, err)
				}
				if err := db.Close(true); !errors.Is(err, failure) {
					t.Errorf("closing says %v", err)
				}
				if len(told) > 0 {
					t.Errorf("the owner is told again: %v", <-told)
				}
				after := testOpen(t, mem.CrashClone(vfs.CrashCloneCfg{}), Options{})
				if a, err := after.Applied(); err != nil || a.Position.Index != 1 {
					t.Errorf("afterwards the store stands at %v, %v", a.Position, err)
				}
			})
		}
	}
}

// After a failed flush Pebble retries at once, but the store does no more work, and Close ends the
// retry (store.S4).
func TestFailedFlushRests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := vfs.NewMem()
		if err := Create(mem, "data/store", testIdentity, nil); err != nil {
			t.Fatal(err)
		}
		var tries atomic.Int64
		fs := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			// The flush may succeed in the end, so that a store that keeps retrying fails the test
			// instead of hanging it.
			if op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst") && tries.Add(1) < 1000 {
				return syscall.ENOSPC
			}
			return nil
		}))
		db, err := Open(fs, "data/store", testIdentity, Options{OnFailure: func(error) {}})
		if err != nil {
			t.Fatal(err)
		}
		if err := apply(db, 1); err != nil {
			t.Fatal(err)
		}
		if err := db.Flush(); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("the flush says %v", err)
		}
		synctest.Wait()
		if n := tries.Load(); n != 1 {
			t.Errorf("the table was begun %d times", n)
		}
		if err := db.Close(false); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("closing says %v", err)
		}
	})
}

// A failed manifest ends a goroutine of Pebble, so Close must leave the database open. Its retries stay blocked.
func TestAbandonedStoreRests(t *testing.T) {
	db, _, broken, _ := failingStore(t, "MANIFEST", syscall.EIO)
	if err := apply(db, 1); err != nil {
		t.Fatal(err)
	}
	broken.Store(true)
	if err := db.Close(true); !errors.Is(err, syscall.EIO) || !db.monitor.cannotClose.Load() {
		t.Fatalf("closing says %v", err)
	}
	select {
	case <-db.monitor.closing:
		t.Error("failed flushes and compactions are released, and nothing ends their retries")
	default:
	}
}

// Nothing more is written to the manifest once a sync of it has failed. The record of that sync may
// be lost, and others behind it would turn the loss into a gap.
func TestFailedManifestRests(t *testing.T) {
	mem := vfs.NewMem()
	if err := Create(mem, "data/store", testIdentity, nil); err != nil {
		t.Fatal(err)
	}
	var broken, failed atomic.Bool
	var later atomic.Int64
	fs := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if !broken.Load() || !strings.Contains(op.Path, "MANIFEST") {
			return nil
		}
		if failed.Load() {
			later.Add(1)
		} else if op.Kind == errorfs.OpFileSync {
			failed.Store(true)
			return syscall.EIO
		}
		return nil
	}))
	db := testOpen(t, fs, Options{OnFailure: func(error) {}})
	w, err := CreateTable(fs, "t")
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(w.Add(AppendKey(nil, FamilyVersion, "k"), nil), w.Close(), apply(db, 1)); err != nil {
		t.Fatal(err)
	}
	broken.Store(true)
	if err := db.Flush(); !errors.Is(err, syscall.EIO) {
		t.Errorf("the flush says %v", err)
	}
	err = func() (err error) {
		defer func() { err = errors.Join(err, Recovered(recover())) }()
		return db.engine.Ingest(t.Context(), []string{"t"})
	}()
	if n := later.Load(); n > 0 || !errors.Is(err, syscall.EIO) {
		t.Errorf("after the failure the list was used %d times, and a table was taken in with %v", n, err)
	}
}

// A fatal failure of Pebble on the goroutine that applies an entry is a panic with a Failure, which
// the machine recovers. Other panics are not changed.
func TestFatalOnOurGoroutine(t *testing.T) {
	var told error
	l := &logger{monitor: newMonitor(func(err error) { told = err })}
	err := func() (err error) {
		defer func() { err = Recovered(recover()) }()
		l.Fatalf("commit error: %v", syscall.EIO)
		return nil
	}()
	if !errors.Is(err, syscall.EIO) || !errors.Is(told, syscall.EIO) {
		t.Errorf("recovered %v, the owner is told %v", err, told)
	}
	defer func() {
		if recover() != "a bug" {
			t.Error("a bug was taken for a failure")
		}
	}()
	func() {
		defer func() { Recovered(recover()) }()
		panic("a bug")
	}()
}

// Must accepts nil, and its Failure says what was being done.
func TestMust(t *testing.T) {
	Must("do nothing", nil)
	defer func() {
		if err := Recovered(recover()); !errors.Is(err, syscall.EIO) || !strings.HasPrefix(err.Error(), "read a key: ") {
			t.Errorf("recovered %v", err)
		}
	}()
	Must("read a key", syscall.EIO)
}

// A store that fails during a flush can be closed: the flush ends.
func TestCloseBesideAFlush(t *testing.T) {
	mem := vfs.NewMem()
	if err := Create(mem, "data/store", testIdentity, nil); err != nil {
		t.Fatal(err)
	}
	writing, hold := make(chan struct{}, 100), make(chan struct{})
	db, err := Open(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileWrite && strings.Contains(op.Path, ".sst") {
			writing <- struct{}{}
			<-hold
		}
		return nil
	})), "data/store", testIdentity, Options{OnFailure: func(error) {}})
	if err != nil {
		t.Fatal(err)
	}
	if err := apply(db, 1); err != nil {
		t.Fatal(err)
	}
	if _, err := db.AsyncFlush(); err != nil {
		t.Fatal(err)
	}
	<-writing
	db.monitor.fail(errors.New("a read has found damage"))
	closed := make(chan error, 1)
	go func() { closed <- db.Close(false) }()
	<-db.monitor.closing
	close(hold)
	select {
	case <-closed:
	case <-time.After(10 * time.Second):
		t.Fatal("closing does not end")
	}
}

// While writes wait for a flush, the store shows progress only if the disk takes the tables.
func TestStall(t *testing.T) { synctest.Test(t, testStall) }

func testStall(t *testing.T) {
	fs := vfs.NewMem()
	if err := Create(fs, "data/store", testIdentity, nil); err != nil {
		t.Fatal(err)
	}
	hold := make(chan struct{})
	slow := errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpCreate && strings.Contains(op.Path, ".sst") {
			<-hold
		}
		return nil
	}))
	db := testOpen(t, slow, Options{MemTableBytes: 64 << 10})
	written := make(chan error, 1)
	go func() {
		var err error
		for index := uint64(1); index <= 4000 && err == nil; index++ {
			err = apply(db, index)
		}
		written <- err
	}()
	synctest.Wait()
	before := db.StallProgress()
	if time.Sleep(time.Minute); db.StallProgress() != before || len(written) > 0 {
		t.Error("there is progress although the disk has stopped")
	}
	close(hold)
	if err := <-written; err != nil || db.StallProgress() == before {
		t.Fatalf("the progress went from %d to %d: %v", before, db.StallProgress(), err)
	}
}

// TestCreateFails checks that Create returns an error whichever operation of the disk fails, and
// that the next process can begin again in the directory.
func TestCreateFails(t *testing.T) {
	for fail := int64(1); ; fail++ {
		disk := vfs.NewCrashableMem()
		var operations atomic.Int64
		failing := errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind.ReadOrWrite() == errorfs.OpIsWrite && operations.Add(1) == fail {
				return errorfs.ErrInjected
			}
			return nil
		}))
		err := Create(failing, "data/store", testIdentity, nil)
		if operations.Load() < fail {
			if err != nil || fail < 20 {
				t.Fatalf("after %d operations: %v", operations.Load(), err)
			}
			return
		}
		after := disk.CrashClone(vfs.CrashCloneCfg{})
		if err := after.RemoveAll("data/store"); err != nil {
			t.Fatal(err)
		}
		if err := Create(after, "data/store", testIdentity, nil); err != nil {
			t.Fatalf("operation %d failed, and afterwards: %v", fail, err)
		}
	}
}
