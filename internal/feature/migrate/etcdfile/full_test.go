package etcdfile

import (
	"context"
	"math/rand/v2"
	"os/signal"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"golang.org/x/sync/errgroup"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// TestExportOnAFullDisk: an export without enough space ends with an error. It neither hangs nor
// retries for ever.
func TestExportOnAFullDisk(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	db := newStore(t)
	keys := mvcc.NewImporter(db, 0, new(errgroup.Group))
	random := rand.New(rand.NewPCG(1, 2))
	const revisions = sortBytes>>20 + 4 // more than is sorted in memory
	for i := range revisions {
		value := make([]byte, 1<<20)
		for j := range value {
			value[j] = byte(random.Uint32())
		}
		key, revision := []byte{'k', byte(i)}, ident.Revision(i+2)
		must(t, keys.Add(mvcc.Change{Revision: revision, Key: key, Row: mvcc.NewRow(key, value, revision, revision, 1, 0)}))
	}
	_, err := keys.Finish(context.Background(), nil)
	must(t, err)
	applied, err := db.Applied()
	must(t, err)
	applied.Revision = revisions + 1
	must(t, db.Set(store.AppliedKey(), store.EncodeApplied(applied), pebble.NoSync))
	kv, err := mvcc.Open(db, mvcc.Options{})
	must(t, err)
	view, err := kv.View()
	must(t, err)
	dir := filepath.Join(t.TempDir(), "scratch")

	// Limit files to 1 MiB. Writing more fails, as on a full disk.
	var old syscall.Rlimit
	must(t, syscall.Getrlimit(syscall.RLIMIT_FSIZE, &old))
	signal.Ignore(syscall.SIGXFSZ)
	must(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: 1 << 20, Max: old.Max}))
	defer func() { _ = syscall.Setrlimit(syscall.RLIMIT_FSIZE, &old) }()
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	ended := make(chan error, 1)
	go func() {
		_, err := Export(ctx, ExportConfig{View: view, Dir: dir})
		ended <- err
	}()
	select {
	case err := <-ended:
		if err == nil {
			t.Error("it was made without room")
		}
	case <-time.After(10 * time.Second):
		t.Error("it has not ended 9 s after its context has")
		must(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &old))
		<-ended // the store can be closed only when nobody reads it
	}
}
