package wiring

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"holdfast/internal/config"
	"holdfast/internal/lib/crypt/crypttest"
)

// The spool of an encrypted member is encrypted, and only its owner can read its files.
func TestSpoolIsEncrypted(t *testing.T) {
	c, content := config.Default("holdfast"), []byte("a secret that waits")
	c.DataDir, c.Archive = t.TempDir(), t.TempDir()
	m, err := Open(&c, Options{FS: vfs.Default, Logger: zap.NewNop(), Registerer: prometheus.NewRegistry(), Keys: crypttest.Keyring(t), Sizes: Sizes{SegmentBytes: 8192}})
	must(t, err)
	defer m.Close(false)
	spool, path := m.archiver.Spool, filepath.Join(m.dir.SpoolDir(), "line", "file")
	must(t, spool.Put(t.Context(), "line/file", content))
	listed, err := spool.List(t.Context(), "line", "")
	must(t, err)
	if got, err := spool.Read(t.Context(), "line/file", 0, int(listed[0].Size)); err != nil || !bytes.Equal(got, content) {
		t.Errorf("the spool returns %q, %v", got, err)
	}
	stored, err := os.ReadFile(path)
	must(t, err)
	if info, _ := os.Stat(path); bytes.Contains(stored, []byte("secret")) || info.Mode() != fs.FileMode(0o600) {
		t.Errorf("the file has the mode %v and %q", info.Mode(), stored)
	}
}
