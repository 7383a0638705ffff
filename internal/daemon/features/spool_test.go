package features

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"holdfast/internal/cluster/node/nodetest"
	"holdfast/internal/config"
	"holdfast/internal/daemon/wiring"
	"holdfast/internal/lib/crypt/crypttest"
)

// The spool of an encrypted member is encrypted, and only its owner can read its files.
func TestSpoolIsEncrypted(t *testing.T) {
	c, content := config.Default("holdfast"), []byte("a secret that waits")
	c.DataDir, c.Archive = t.TempDir(), t.TempDir()
	logger, registry := zap.NewNop(), prometheus.NewRegistry()
	s := New(&c, logger, registry)
	m, err := s.OpenCore(wiring.Options{
		FS: vfs.Default, Logger: logger, Registerer: registry,
		Keys: crypttest.Keyring(t), Sizes: wiring.Sizes{SegmentBytes: 8192},
	})
	nodetest.Check(t, err)
	defer m.Close(false)
	spool, path := s.archiver.Spool, filepath.Join(m.Dir().SpoolDir(), "line", "file")
	nodetest.Check(t, spool.Put(t.Context(), "line/file", content))
	listed, err := spool.List(t.Context(), "line", "")
	nodetest.Check(t, err)
	if got, err := spool.Read(t.Context(), "line/file", 0, int(listed[0].Size)); err != nil || !bytes.Equal(got, content) {
		t.Errorf("the spool returns %q, %v", got, err)
	}
	stored, err := os.ReadFile(path)
	nodetest.Check(t, err)
	if info, _ := os.Stat(path); bytes.Contains(stored, []byte("secret")) || info.Mode() != fs.FileMode(0o600) {
		t.Errorf("the file has the mode %v and %q", info.Mode(), stored)
	}
}
