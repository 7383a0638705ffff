package restore

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The error for a wrong source says what the source is, and which command accepts it.
func TestWrongSource(t *testing.T) {
	for name, want := range map[string]string{
		"FORMAT": "is already a Holdfast data directory", "000001-full.backup": "\"holdfast restore\" reads them", "notes": "not an etcd data directory",
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Run(context.Background(), Options{From: dir, DataDir: filepath.Join(dir, "new")}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("a directory with %s: %v", name, err)
		}
	}
}
