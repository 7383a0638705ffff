package store

import (
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// A store that needs a merge starts none if opening fails at one of its last steps. The next Open runs that merge.
func TestFailedOpenStartsNoMerge(t *testing.T) {
	for name, step := range map[string]errorfs.Op{
		"create the log":     {Kind: errorfs.OpCreate, Path: ".log"},
		"write the options":  {Kind: errorfs.OpFileWrite, Path: ".dbtmp"},
		"rename the options": {Kind: errorfs.OpRename, Path: ".dbtmp"},
	} {
		t.Run(name, func(t *testing.T) {
			mem := vfs.NewMem()
			mustAll(t, Create(mem, "store", testIdentity, nil))
			db, err := Open(mem, "store", testIdentity, Options{ManualCompactions: true})
			mustAll(t, err)
			for range 20 {
				mustAll(t, apply(db, 1), db.Flush())
			}
			mustAll(t, db.Close(true))

			full := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if op.Kind == step.Kind && strings.HasSuffix(op.Path, step.Path) {
					return syscall.ENOSPC
				}
				return nil
			}))
			if _, err := Open(full, "store", testIdentity, Options{}); !errors.Is(err, syscall.ENOSPC) {
				t.Fatalf("opening says %v", err)
			}

			// A merge of the failed attempt would panic meanwhile.
			synctest.Test(t, func(t *testing.T) {
				db, err := Open(mem, "store", testIdentity, Options{})
				mustAll(t, err)
				synctest.Wait()
				if db.engine.Metrics().Compact.Count == 0 {
					t.Error("the store has not merged its tables")
				}
				mustAll(t, db.Close(false))
			})
		})
	}
}

// busyStore always waits to start another merge.
type busyStore struct {
	allowed atomic.Int32
	running chan pebble.CompactionGrantHandle
}

func (s *busyStore) GetAllowedWithoutPermission() int { return int(s.allowed.Load()) }

func (s *busyStore) GetWaitingCompaction() (bool, pebble.WaitingCompaction) {
	return true, pebble.WaitingCompaction{}
}

func (s *busyStore) Schedule(merge pebble.CompactionGrantHandle) bool {
	s.running <- merge
	return true
}

// From start to Unregister, as many merges run as the store allows.
func TestMergeScheduler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, db := newMergeScheduler(), &busyStore{running: make(chan pebble.CompactionGrantHandle, 10)}
		interval := func() { <-time.After(grantInterval) }
		s.Register(2, db)
		for _, step := range []struct {
			name          string
			allowed, want int
			do            func()
		}{
			{"opening", 1, 0, interval},
			{"the start", 1, 1, s.start},
			{"the end of a merge", 1, 1, func() { (<-db.running).Done() }},
			{"a flush", 2, 2, s.UpdateGetAllowedWithoutPermission},
			{"a higher limit without a signal", 4, 4, interval},
			{"a lower limit", 1, 3, func() { (<-db.running).Done() }},
			{"closing", 5, 3, s.Unregister},
			{"some time after closing", 5, 3, interval},
		} {
			db.allowed.Store(int32(step.allowed))
			step.do()
			synctest.Wait()
			if further, _ := s.TrySchedule(); further || len(db.running) != step.want {
				t.Fatalf("%s: %d merges run, want %d; one more may: %v", step.name, len(db.running), step.want, further)
			}
		}
	})
}
