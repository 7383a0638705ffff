package etcdfile

import (
	"errors"
	"path/filepath"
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
