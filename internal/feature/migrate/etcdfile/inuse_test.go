package etcdfile

import (
	"errors"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	bolt "go.etcd.io/bbolt"
)

// TestOpenInUse: Open refuses the backend of a running etcd at once instead of waiting for the
// lock.
func TestOpenInUse(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	running, err := bolt.Open(path, 0o600, nil)
	must(t, err)
	must(t, running.Update(func(tx *bolt.Tx) error {
		for _, name := range buckets {
			if _, err := tx.CreateBucket(name); err != nil {
				return err
			}
		}
		return nil
	}))
	refused := make(chan error, 1)
	go func() {
		f, err := Open(path, OpenOptions{SkipChecksum: true})
		if err == nil {
			_ = f.Close()
		}
		refused <- err
	}()
	select {
	case err = <-refused:
	case <-time.After(time.Minute):
		t.Error("it waits until etcd has stopped, and says nothing")
		_ = running.Close()
		err = <-refused
	}
	if !errors.Is(err, ErrInUse) {
		t.Error(err)
	}
}

// A closed file is no longer locked, even if a child process shares its descriptor, as it does after a fork.
func TestCloseBesideAFork(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	db, err := bolt.Open(path, 0o600, nil)
	must(t, err)
	must(t, errors.Join(db.Update(createBuckets), db.Close()))
	f, err := Open(path, OpenOptions{SkipChecksum: true})
	must(t, err)
	shared, err := syscall.Dup(int(f.locked.Fd()))
	must(t, err)
	defer syscall.Close(shared)
	must(t, f.Close())
	db, err = openBolt(path, &bolt.Options{})
	must(t, err)
	must(t, db.Close())
}
