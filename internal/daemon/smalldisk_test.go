package daemon_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/daemon"
	"holdfast/internal/testkit/membertest"
)

// TestSmallDisk checks that an empty member on a small disk accepts writes, unless --min-free-bytes
// exceeds the free space.
func TestSmallDisk(t *testing.T) { membertest.Virtual(t, testSmallDisk) }

func testSmallDisk(t *testing.T) {
	fs := vfs.NewMem()
	fs.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: 190e6, TotalBytes: 200e6, UsedBytes: 10e6})
	m := start(t, settings(), inMemory(fs))
	c := testClient(t, m.ClientEndpoints()[0])
	if _, err := c.Put(within(t), "k", "v"); err != nil {
		t.Errorf("a put on an empty disk of 200 MB: %v", err)
	}
	fs.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: 24e6, TotalBytes: 200e6, UsedBytes: 176e6})
	untilRefused(t, c)
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	fs.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: 190e6, TotalBytes: 200e6, UsedBytes: 10e6})
	exact := settings()
	exact.MinFreeBytes = 195e6
	m = start(t, exact, inMemory(fs))
	c = testClient(t, m.ClientEndpoints()[0])
	untilRefused(t, c)
	// The error is etcd's, so only the status names the setting.
	s, err := c.Status(within(t), m.ClientEndpoints()[0])
	if err != nil || !strings.Contains(strings.Join(s.Errors, "; "), "190000000 bytes are free on the disk of the data directory, and --min-free-bytes keeps 195000000 free") {
		t.Errorf("the status says %v, %v", s, err)
	}
}

// TestSmallDiskFillsIntegration checks that the reserved space of a small disk is sufficient. It writes until
// the member refuses, deletes and compacts, and writes again. The member must not fail or lose
// data. The disk is a small file system of the test. It runs alone, because one request deletes 46 MB.
func TestSmallDiskFillsIntegration(t *testing.T) {
	if testing.Short() {
		t.Skip("it writes tens of megabytes")
	}
	dir := smallFileSystem(t)
	settings := settings()
	settings.DataDir = filepath.Join(dir, "data")
	m := start(t, settings, daemon.Options{})
	c := testClient(t, m.ClientEndpoints()[0])
	noise := rand.NewChaCha8([32]byte{1})
	value := make([]byte, 256<<10)
	stored := map[string]string{}
	const rounds = 2
	for round := range rounds {
		taken := 0
		for ; ; taken++ {
			_, _ = noise.Read(value)
			key := fmt.Sprintf("%d/%04d", round, taken)
			_, err := c.Put(within(t), key, string(value))
			if errors.Is(err, rpctypes.ErrNoSpace) {
				break
			}
			if err != nil {
				t.Fatalf("round %d, put %d: %v, %v", round, taken, err, m.Err())
			}
			stored[key] = string(value)
		}
		t.Logf("round %d: %d MB were taken", round, taken*len(value)/1e6)
		// Until the store has flushed a value and the log is trimmed, the disk has it twice. So the
		// amount depends on their speed.
		if taken*len(value) < 12e6 {
			t.Errorf("round %d: only %d bytes were taken by a disk of 64 MiB", round, taken*len(value))
		}
		if round == rounds-1 {
			break
		}
		r, err := c.Delete(within(t), fmt.Sprint(round, "/"), clientv3.WithPrefix())
		if err != nil || int(r.Deleted) != taken {
			t.Fatalf("a deletion on a full disk: %v, %v", r, err)
		}
		clear(stored)
		if _, err := c.Compact(within(t), r.Header.Revision, clientv3.WithCompactPhysical()); err != nil {
			t.Fatal(err)
		}
		untilAccepted(t, c)
	}
	if err := m.Close(); err != nil {
		t.Error(err)
	}
	m = start(t, settings, daemon.Options{})
	c = testClient(t, m.ClientEndpoints()[0])
	for key, want := range stored {
		r, err := c.Get(within(t), key)
		if err != nil || len(r.Kvs) != 1 || string(r.Kvs[0].Value) != want {
			t.Fatalf("%s is not what was stored: %v", key, err)
		}
	}
}

// smallFileSystem returns a directory on a file system of 64 MiB.
func smallFileSystem(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "size=64m", "tmpfs", dir).CombinedOutput(); err != nil {
		t.Skipf("a small file system cannot be mounted here (root can): %v: %s", err, out)
	}
	t.Cleanup(func() {
		if out, err := exec.Command("umount", "-l", dir).CombinedOutput(); err != nil {
			t.Errorf("the small file system stays mounted: %v: %s", err, out)
		}
	})
	return dir
}

// TestCompactionOnAFullDiskIntegration checks that a compaction of many small versions does not stop a member
// whose later history takes most of the disk.
func TestCompactionOnAFullDiskIntegration(t *testing.T) {
	if testing.Short() {
		t.Skip("it writes tens of megabytes")
	}
	t.Parallel()
	settings := settings()
	settings.DataDir = filepath.Join(smallFileSystem(t), "data")
	m := start(t, settings, daemon.Options{})
	c := testClient(t, m.ClientEndpoints()[0])
	var puts []clientv3.Op
	for i := range 100 {
		puts = append(puts, clientv3.OpPut(fmt.Sprint("small/", i), "x"))
	}
	var early, last int64
	for range 20 {
		r, err := c.Txn(within(t)).Then(puts...).Commit()
		if err != nil {
			t.Fatal(err)
		}
		early = r.Header.Revision
	}
	noise, value := rand.NewChaCha8([32]byte{1}), make([]byte, 100_000)
	for i := range 330 {
		_, _ = noise.Read(value)
		// Puts are refused while the log still has what the store has flushed.
		(&membertest.Cluster{T: t}).Eventually("a put", func(ctx context.Context) error {
			r, err := c.Put(ctx, fmt.Sprint("large/", i*37%50), string(value))
			if err == nil {
				last = r.Header.Revision
			}
			return err
		})
	}
	for _, revision := range []int64{early, last} {
		if _, err := c.Compact(within(t), revision, clientv3.WithCompactPhysical()); err != nil || m.Err() != nil {
			t.Fatalf("the compaction to %d: %v; the member says %v", revision, err, m.Err())
		}
	}
	(&membertest.Cluster{T: t}).Eventually("the space comes back", func(ctx context.Context) error {
		s, err := c.Status(ctx, m.ClientEndpoints()[0])
		if err == nil && s.DbSize > 7e6 {
			err = fmt.Errorf("5 MB of live data take %d bytes", s.DbSize)
		}
		return err
	})
}

// TestSpaceComesBack checks the sizes of an idle member before and after a compaction that leaves
// most versions.
func TestSpaceComesBack(t *testing.T) { membertest.Virtual(t, testSpaceComesBack) }

func testSpaceComesBack(t *testing.T) {
	fs := vfs.NewCrashableMem()
	m := start(t, settings(), inMemory(fs))
	c := testClient(t, m.ClientEndpoints()[0])
	noise, value := rand.NewChaCha8([32]byte{}), make([]byte, 100_000)
	var revision int64
	for i := range 60 {
		_, _ = noise.Read(value)
		r, err := c.Txn(within(t)).Then(clientv3.OpPut(fmt.Sprint("large", i%20), string(value)), clientv3.OpPut(fmt.Sprint("small", i), "x")).Commit()
		if err != nil {
			t.Fatal(err)
		}
		revision = r.Header.Revision
	}
	if s, err := c.Status(within(t), m.ClientEndpoints()[0]); err != nil || s.DbSizeInUse < 5_500_000 {
		t.Errorf("with 2 MB of live data and 4 MB of history: %v, %v", s, err)
	}
	if _, err := c.Compact(within(t), revision); err != nil {
		t.Fatal(err)
	}
	(&membertest.Cluster{T: t}).Eventually("the space comes back", func(ctx context.Context) error {
		s, err := c.Status(ctx, m.ClientEndpoints()[0])
		if err == nil && (s.DbSize > 2_500_000 || s.DbSizeInUse < 2_000_000) {
			err = fmt.Errorf("%d bytes, %d of them in use", s.DbSize, s.DbSizeInUse)
		}
		return err
	})
}
