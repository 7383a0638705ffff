package e2e

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/testkit/servertest"
)

// TestDamagedBackupIntegration checks that the advice of restore about a damaged backup works, and that no
// later backup continues the damaged one.
func TestDamagedBackupIntegration(t *testing.T) {
	t.Parallel()
	b := &backedUp{t: t, server: servertest.Start(t), dir: filepath.Join(t.TempDir(), "backups")}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	client := connectAs(t, b.server.Endpoint(), "", "")
	if _, err := client.Put(ctx, "k", "v"); err != nil {
		t.Fatal(err)
	}
	b.save("000001-full.backup")
	b.save("000002-changes.backup") // nothing has changed, as is common for an hourly backup
	path := b.file("000002-changes.backup")
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	content[len(content)/2] ^= 1
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	data := filepath.Join(t.TempDir(), "restored")
	r := servertest.Run(t, "", "restore", b.dir, "--data-dir", data)
	advice := regexp.MustCompile(`--(to-revision|at)=\S+`).FindString(r.Stderr)
	if r.Code != 1 || advice == "" {
		t.Fatalf("restore exits with %d and says %s", r.Code, r.Stderr)
	}
	if r := servertest.Run(t, "", "restore", b.dir, "--data-dir", data, advice); r.Code != 0 {
		t.Errorf("with %s it says %s", advice, r.Stderr)
	}
	b.run(1, "the next backup begins a new chain by itself", "backup", "verify", b.dir)
	b.save("Saved")
	if r := servertest.Run(t, "", "restore", b.dir, "--data-dir", filepath.Join(t.TempDir(), "latest")); r.Code != 0 {
		t.Errorf("a backup that was saved after the damage was found cannot be restored: %s", r.Stderr)
	}
}

// TestRestoreIntoBackupsIntegration checks that restore refuses a data directory that is not empty.
func TestRestoreIntoBackupsIntegration(t *testing.T) {
	t.Parallel()
	b := &backedUp{t: t, server: servertest.Start(t), dir: filepath.Join(t.TempDir(), "backups")}
	b.save("000001-full.backup")
	b.run(1, "empty", "restore", b.dir, "--data-dir", b.dir)
}

// TestSnapshotThatNobodyReadsIntegration checks that a snapshot stream whose client does not read does not
// block other snapshots.
func TestSnapshotThatNobodyReadsIntegration(t *testing.T) {
	t.Parallel()
	server := servertest.Start(t)
	client := connectAs(t, server.Endpoint(), "", "")
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for _, key := range []string{"a", "b", "c", "d"} {
		if _, err := client.Put(ctx, key, strings.Repeat("v", 1<<20)); err != nil {
			t.Fatal(err)
		}
	}
	stalled, err := pb.NewMaintenanceClient(client.ActiveConnection()).Snapshot(ctx, &pb.SnapshotRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := stalled.Recv(); err != nil { // read only the first message
		t.Fatal(err)
	}
	r := servertest.Run(t, "", "snapshot", "save", filepath.Join(t.TempDir(), "x.db"), "--endpoints", server.Endpoint(), "--command-timeout=10s")
	if r.Code != 0 {
		t.Errorf("exit %d: %s", r.Code, r.Stderr)
	}
}
