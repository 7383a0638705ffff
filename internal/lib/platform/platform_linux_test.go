package platform

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// The space behind the end of a file is freed, and its content stays.
func TestReleasePreallocated(t *testing.T) {
	const reserved = 4 << 20
	f, err := os.Create(filepath.Join(t.TempDir(), "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, reserved); err != nil {
		t.Skipf("by design: this file system reserves no space: %v", err)
	}
	if _, err := f.WriteString("content"); err != nil {
		t.Fatal(err)
	}
	if err := ReleasePreallocated(f.Fd); err != nil {
		t.Fatal(err)
	}
	var s unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &s); err != nil || s.Blocks*512 > reserved/2 {
		t.Errorf("the file takes %d blocks: %v", s.Blocks, err)
	}
	if content, err := os.ReadFile(f.Name()); err != nil || string(content) != "content" {
		t.Errorf("the file has %q: %v", content, err)
	}
}
