package store

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// observed is a store with waste in its blob files, whose operations on files a test can watch and delay.
type observed struct {
	*DB
	hook atomic.Pointer[func(errorfs.Op)]
}

const observedRecords = 8

func openObserved(t *testing.T) *observed {
	t.Helper()
	mem, o := vfs.NewMem(), new(observed)
	withWaste(t, mem, observedRecords)
	inject := errorfs.InjectorFunc(func(op errorfs.Op) error {
		if hook := o.hook.Load(); hook != nil {
			(*hook)(op)
		}
		return nil
	})
	o.DB = testOpen(t, &closeFaults{errorfs.Wrap(mem, inject), inject}, shrinkOptions)
	return o
}

// answers runs work, and returns the distinct answers that ask gives on the goroutines of the chosen operations.
func (o *observed) answers(ask func() bool, chosen func(errorfs.Op) bool, work func()) (answers []bool) {
	var mu sync.Mutex
	o.hook.Store(new(func(op errorfs.Op) {
		mu.Lock()
		defer mu.Unlock()
		if answer := ask(); chosen(op) && !slices.Contains(answers, answer) {
			answers = append(answers, answer)
		}
	}))
	work()
	o.hook.Store(nil)
	mu.Lock()
	defer mu.Unlock()
	return answers
}

// delay makes the first of the chosen operations wait until resume is called. reached is closed when it begins to wait.
func (o *observed) delay(chosen func(errorfs.Op) bool) (reached <-chan struct{}, resume func()) {
	waiting, resumed := make(chan struct{}), make(chan struct{})
	var found atomic.Bool
	o.hook.Store(new(func(op errorfs.Op) {
		if chosen(op) && !found.Swap(true) {
			close(waiting)
			<-resumed
		}
	}))
	return waiting, func() { close(resumed) }
}

// readsBlobBlock reports whether op reads values. A blob file begins with them, and its index and footer follow.
func readsBlobBlock(op errorfs.Op) bool {
	return op.Kind == errorfs.OpFileReadAt && isBlob(op.Path) && op.Offset == 0
}

func TestPebbleGoroutinesAreRecognized(t *testing.T) {
	db := openObserved(t)
	syncs := func(op errorfs.Op) bool { return op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData }
	for _, c := range []struct {
		name   string
		chosen func(errorfs.Op) bool
		work   func()
		want   bool
	}{
		{"a read", readsBlobBlock, func() { checkOddRecords(t, db.DB, observedRecords) }, false},
		{"a copy of a blob file", syncs, func() { mustAll(t, shrinkAll(t, db.DB)) }, true},
		{"a flush", syncs, func() { mustAll(t, db.Set(filledKey(1), nil, pebble.NoSync), db.Flush()) }, true},
		{"a merge", syncs, func() { mustAll(t, db.Merge(t.Context())) }, true},
	} {
		if got := db.answers(onPebbleGoroutine, c.chosen, c.work); !slices.Equal(got, []bool{c.want}) {
			t.Errorf("during %s, onPebbleGoroutine says %v", c.name, got)
		}
	}
}

func TestRewriterIsRecognized(t *testing.T) {
	db := openObserved(t)
	got := db.answers(calledByRewriter, readsBlobBlock, func() { mustAll(t, shrinkAll(t, db.DB)) })
	if !slices.Equal(got, []bool{true}) {
		t.Errorf("during a copy, calledByRewriter says %v", got)
	}
	got = db.answers(calledByRewriter, readsBlobBlock, func() { checkOddRecords(t, db.DB, observedRecords) })
	if !slices.Equal(got, []bool{false}) {
		t.Errorf("during a read, calledByRewriter says %v", got)
	}
}

// At both places where blockRewriter is called, the rest of the store goes on. Otherwise this test does not end.
func TestBlockedRewriterHoldsNoLock(t *testing.T) {
	for name, place := range map[string]func(errorfs.Op) bool{
		"reading": readsBlobBlock,
		"closing": func(op errorfs.Op) bool { return op.Kind == errorfs.OpFileClose && isBlob(op.Path) },
	} {
		t.Run(name, func(t *testing.T) {
			db := openObserved(t)
			reached, resume := db.delay(place)
			shrunk := make(chan error)
			go func() { shrunk <- shrinkAll(t, db.DB) }()
			<-reached
			checkOddRecords(t, db.DB, observedRecords)
			mustAll(t, db.Set(filledKey(observedRecords), nil, pebble.NoSync), db.Flush(), db.Snapshot().Close())
			if db.Usage() == 0 {
				t.Error("the store has no size")
			}
			resume()
			mustAll(t, <-shrunk)
		})
	}
}

func TestRemovalsAreAwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := openObserved(t)
		reached, resume := db.delay(func(op errorfs.Op) bool { return op.Kind == errorfs.OpRemove && isBlob(op.Path) })
		mustAll(t, shrinkAll(t, db.DB))
		<-reached
		var returned atomic.Bool
		go func() {
			db.awaitCleaner()
			returned.Store(true)
		}()
		synctest.Wait()
		if returned.Load() {
			t.Error("awaitCleaner has not waited")
		}
		resume()
		synctest.Wait()
		if !returned.Load() {
			t.Error("awaitCleaner waits for more than the removals")
		}
		checkNoStrayBlobs(t, db.DB)
	})
}

// The list agrees with the directory and with Pebble's statistics, and its files stay while a copy replaces them.
func TestListedFilesAreHeld(t *testing.T) {
	db := openObserved(t)
	var paths []string
	mustAll(t, db.withFiles(func(list fileList) {
		var waste uint64
		for _, f := range list.blobs {
			waste += f.values - f.referenced
		}
		if want := unreferencedBytes(db.Metrics()); waste != want || waste == 0 {
			t.Errorf("the list has %d bytes of waste, and Pebble counts %d", waste, want)
		}
		mustAll(t, shrinkAll(t, db.DB))
		db.awaitCleaner()
		for _, f := range list.blobs {
			path := db.monitor.disk.blobPath(f.number)
			paths = append(paths, path)
			if info, err := db.fs.Stat(path); err != nil || uint64(info.Size()) != f.bytes {
				t.Errorf("the file %+v is gone, or has another size: %v", f, err)
			}
		}
	}))
	db.awaitCleaner()
	for _, path := range paths {
		if _, err := db.fs.Stat(path); !isNotExist(err) {
			t.Errorf("%s is still held: %v", path, err)
		}
	}
}

// TestFlippedByte checks blockOffset.
func TestErrorTextsOfPebble(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "store")
	mustAll(t, Create(vfs.Default, dir, testIdentity, nil))
	lock, err := pebble.LockDirectory(dir, vfs.Default)
	mustAll(t, err)
	if _, err := pebble.Open(dir, &pebble.Options{}); err == nil || !isLocked(err) {
		t.Errorf("a second opening says %v", err)
	}
	mustAll(t, lock.Close())
	if !isLocked(syscall.EAGAIN) || isLocked(errors.New("no such file")) { // fcntl says the first to another process
		t.Error("isLocked misjudges an error of the system")
	}

	mustAll(t, os.WriteFile(filepath.Join(dir, "marker.format-version.999999.999"), nil, 0o600))
	if _, err := pebble.Peek(dir, vfs.Default); err == nil || !isUnknownFormat(err) {
		t.Errorf("a later format gives %v", err)
	}
}

func TestInternalsAreInOneFile(t *testing.T) {
	internal := regexp.MustCompile(
		`runtime\.Callers|select \{\}|\.TestOnly\w+|engine\.Debug\w+|Contains\(err\.Error\(\)`)
	files, err := filepath.Glob("*.go")
	mustAll(t, err)
	for _, name := range files {
		source, err := os.ReadFile(name)
		mustAll(t, err)
		if use := internal.Find(source); use != nil && name != "internals.go" && !strings.HasSuffix(name, "_test.go") {
			t.Errorf("%s has %s, which belongs in internals.go", name, use)
		}
	}
}
