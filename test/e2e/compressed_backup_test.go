package e2e

import (
	"bytes"
	"compress/gzip"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"holdfast/internal/testkit/servertest"
)

// gzipFile compresses a file as the command gzip does.
func gzipFile(t *testing.T, path string) {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, err = w.Write(content)
	if err = errors.Join(err, w.Close(), os.WriteFile(path+".gz", b.Bytes(), 0o600), os.Remove(path)); err != nil {
		t.Fatal(err)
	}
}

// TestPackedBackupsIntegration checks that every command that reads backups or snapshots accepts compressed
// ones, and that it leaves no temporary files.
func TestPackedBackupsIntegration(t *testing.T) {
	t.Parallel()
	dir, made := t.TempDir(), t.TempDir()
	b := &backedUp{t: t, server: servertest.Start(t), dir: filepath.Join(dir, "backups")}
	snapshot := filepath.Join(dir, "snapshot.db")
	b.run(0, "OK", "put", "a", "1", "--endpoints", b.server.Endpoint())
	b.save("000001-full.backup")
	b.run(0, "OK", "put", "b", "1", "--endpoints", b.server.Endpoint())
	b.save("000002-changes.backup")
	b.run(0, "", "snapshot", "save", snapshot, "--endpoints", b.server.Endpoint())
	gzipFile(t, snapshot)
	gzipFile(t, b.file("000001-full.backup"))
	snapshot += ".gz"

	b.run(0, "000001-full.backup.gz", "backup", "list", b.dir)
	b.run(0, "ok", "backup", "verify", b.dir)
	b.run(0, "with 2 keys", "restore", b.dir, "--data-dir", filepath.Join(made, "restored"))
	b.save("000003-changes.backup") // it continues the compressed one
	b.run(0, ", 3, ", "snapshot", "status", snapshot)
	b.run(0, "with 2 keys", "snapshot", "restore", snapshot, "--data-dir", filepath.Join(made, "from-snapshot"))
	b.run(0, "with 2 keys", "import", snapshot, "--data-dir", filepath.Join(made, "new", "imported"))
	if entries, err := os.ReadDir(made); err != nil || len(entries) != 3 {
		t.Errorf("beside what was made: %v, %v", entries, err)
	}

	b.save("000004-full.backup", "--full")
	if err := os.WriteFile(b.file("000003-changes.backup")+".xz", []byte("\xfd7zXZ\x00"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(b.file("000003-changes.backup")); err != nil {
		t.Fatal(err)
	}
	b.run(0, "unpack it first", "backup", "verify", b.dir) // the unreadable file is skipped, and there are newer backups

	archive := filepath.Join(dir, "backups.tar")
	if err := os.WriteFile(archive, append(make([]byte, 257), "ustar\x0000"...), 0o600); err != nil {
		t.Fatal(err)
	}
	gzipFile(t, archive)
	for _, command := range [][]string{{"restore"}, {"snapshot", "restore"}, {"snapshot", "status"}, {"import"}, {"backup", "list"}} {
		b.run(1, "unpack it first", append(command, archive+".gz")...)
	}
	b.run(1, "\"holdfast restore\" reads it", "snapshot", "restore", b.file("000002-changes.backup"), "--data-dir", filepath.Join(made, "x"))
}
