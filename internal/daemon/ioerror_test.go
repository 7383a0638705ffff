package daemon_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"holdfast/internal/testkit/membertest"
)

// checkHasPath checks that the text of an error, unless it is nil, has the path of the operation that has failed.
func checkHasPath(t *testing.T, err error) {
	t.Helper()
	var name string
	if one, ok := errors.AsType[*os.PathError](err); ok {
		name = one.Path
	} else if two, ok := errors.AsType[*os.LinkError](err); ok {
		name = two.Old
	}
	if err != nil && (name == "" || !strings.Contains(err.Error(), name)) {
		t.Errorf("the error names no file: %v", err)
	}
}

// TestStartErrorsNameTheirFiles lets the operations of a first and a second start fail in turn, with a bare EIO. A
// start that fails because of that must name the file.
func TestStartErrorsNameTheirFiles(t *testing.T) {
	t.Parallel()
	used := vfs.NewCrashableMem()
	m := start(t, settings(), inMemory(used))
	if _, err := testClient(t, m.ClientEndpoints()[0]).Put(within(t), "k", "v"); err != nil {
		t.Fatal(err)
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	failed := 0
	for _, before := range []*vfs.MemFS{vfs.NewCrashableMem(), used} {
		for _, op := range operationsOfStart(t, before.CrashClone(vfs.CrashCloneCfg{})) {
			sample(t, func(t *testing.T) {
				disk := &failing{with: syscall.EIO, which: func(o errorfs.Op) bool {
					return o.Kind == op.Kind && o.Path == op.Path
				}}
				disk.on.Store(true)
				fs := errorfs.Wrap(before.CrashClone(vfs.CrashCloneCfg{}), disk)
				_, err := membertest.Try(t, settings(), inMemory(fs))
				if err == nil {
					return // the member can do without this operation
				}
				if failed++; !strings.Contains(err.Error(), op.Path) {
					t.Errorf("an operation of kind %d on %s has failed, and the start says: %v", op.Kind, op.Path, err)
				}
			})
		}
	}
	if failed < 20 {
		t.Errorf("only %d starts have failed", failed)
	}
}

// operationsOfStart returns the first operation of each kind on each kind of file that a start on fs makes.
func operationsOfStart(t *testing.T, fs vfs.FS) (operations []errorfs.Op) {
	t.Helper()
	met := make(chan errorfs.Op, 1<<16)
	m := start(t, settings(), inMemory(errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		met <- op
		return nil
	}))))
	seen := map[string]bool{}
	for range len(met) {
		op := <-met
		kind := fmt.Sprint(op.Kind, path.Dir(op.Path), path.Ext(op.Path), strings.Contains(op.Path, "MANIFEST"))
		if !seen[kind] {
			seen[kind], operations = true, append(operations, op)
		}
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	return operations
}

// TestFailuresNameTheirFiles lets the writes or syncs of each kind of file fail under load, with a bare EIO. The member
// must stop, and name that file.
func TestFailuresNameTheirFiles(t *testing.T) {
	t.Parallel()
	isWrite := func(op errorfs.Op) bool { return op.Kind == errorfs.OpFileWrite || op.Kind == errorfs.OpFileWriteAt }
	for _, file := range []string{"log/0", ".sst", ".blob", "MANIFEST"} {
		for what, fails := range map[string]func(errorfs.Op) bool{"write": isWrite, "sync": isSync} {
			t.Run(what+" "+file, func(t *testing.T) {
				t.Parallel()
				var first atomic.Pointer[string]
				disk := &failing{with: syscall.EIO, which: func(op errorfs.Op) bool {
					return fails(op) && strings.Contains(op.Path, file) && first.CompareAndSwap(nil, &op.Path)
				}}
				m := start(t, settings(), inMemory(errorfs.Wrap(vfs.NewMem(), disk)))
				c := testClient(t, m.ClientEndpoints()[0])
				disk.on.Store(true)
				ctx, cancel := context.WithCancel(within(t))
				defer cancel()
				go func() {
					for i := 0; ctx.Err() == nil && first.Load() == nil; i++ {
						_, _ = c.Put(ctx, fmt.Sprint(i), randomText(8<<10)) // one of them meets the failure
					}
				}()
				select {
				case <-m.Done():
				case <-ctx.Done():
					t.Fatal("the member has not stopped")
				}
				if err := m.Err(); !errors.Is(err, syscall.EIO) || !strings.Contains(err.Error(), *first.Load()) {
					t.Errorf("%s has failed, and the member says: %v", *first.Load(), err)
				}
			})
		}
	}
}
