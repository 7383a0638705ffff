package parity

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/etcd/server/v3/storage/datadir"
)

// TestEtcdStartWaitsForLock checks that the embedded etcd starts again although the lock of its WAL outlives Close, as
// it does in a child process that has not finished its exec.
func TestEtcdStartWaitsForLock(t *testing.T) {
	t.Parallel()
	e := startEtcd(t, "etcd", t.TempDir(), DefaultSettings)
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(datadir.ToWALDir(e.dir), "0000000000000000-0000000000000000.wal")
	lock, err := fileutil.LockFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	// A start that does not wait reaches the WAL within milliseconds. A slow start cannot fail the test.
	time.AfterFunc(500*time.Millisecond, func() { _ = lock.Close() })
	if err := e.start(); err != nil {
		t.Fatal(err)
	}
}
