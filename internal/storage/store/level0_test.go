package store

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// heldMerges is a file system on which merges wait until release is closed.
type heldMerges struct {
	vfs.FS
	release chan struct{}
}

func (fs heldMerges) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if category == MergeCategory {
		<-fs.release
	}
	return fs.FS.Create(name, category)
}

// After merges have become urgent, level 0 takes as many flushes again. Then writes wait for a merge.
func TestWritesGoOnDuringUrgentMerge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := heldMerges{vfs.NewMem(), make(chan struct{})}
		if err := Create(keyed(fs), "data/store", testIdentity, nil); err != nil {
			t.Fatal(err)
		}
		db := testOpen(t, fs, Options{})
		written := make(chan error, 1)
		go func() {
			var err error
			for index := uint64(1); index <= 3*l0Urgent && err == nil; index++ {
				err = errors.Join(apply(db, index), db.Flush())
			}
			written <- err
		}()
		time.Sleep(time.Minute)
		if debt := db.Debt(); debt.Sublevels < 2*l0Urgent || len(written) > 0 {
			t.Errorf("writes have stopped at %d sublevels, want %d", debt.Sublevels, 2*l0Urgent)
		}
		close(fs.release)
		if err := <-written; err != nil {
			t.Fatal(err)
		}
	})
}
