package fakedisk

import (
	"errors"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// write writes so many bytes to a new file, and syncs it and the directories.
func write(d *Disk, name string, bytes int) error {
	f, err := d.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.Write(make([]byte, bytes))
	err = errors.Join(err, f.Sync(), f.Close())
	for _, path := range []string{d.PathDir(name), ""} {
		dir, openErr := d.OpenDir(path)
		if openErr != nil {
			return openErr
		}
		err = errors.Join(err, dir.Sync(), dir.Close())
	}
	return err
}

// The free space follows each change of a file or a name, and a write beyond it fails.
func TestAccount(t *testing.T) {
	d := New(1000)
	expect := func(step string, err error, free int64) {
		t.Helper()
		usage, _ := d.GetDiskUsage("")
		if err != nil || usage.AvailBytes != uint64(free) {
			t.Fatalf("%s: %d bytes are free instead of %d: %v", step, usage.AvailBytes, free, err)
		}
	}
	expect("a directory", d.MkdirAll("a", 0o700), 1000)
	expect("a file", write(d, "a/one", 300), 700)
	expect("a second name", d.Link("a/one", "/two"), 700)
	expect("a third file", write(d, "a/three", 100), 600)
	if left := d.Cut(0, 0); left.Free() != 600 {
		t.Errorf("after a power cut %d bytes are free", left.Free())
	}
	expect("a file is replaced", write(d, "a/three", 50), 650)
	expect("a directory is renamed", d.Rename("a", "b"), 650)
	expect("and removed", d.RemoveAll("b"), 700)
	d.Take(600)
	if err := write(d, "four", 101); !errors.Is(err, syscall.ENOSPC) || !d.Refused("four") || d.Refused("two") {
		t.Errorf("a write beside another program: %v", err)
	}
	expect("the last byte", write(d, "four", 100), 0)
	expect("a rename replaces a file", d.Rename("four", "two"), 300)
	expect("the last name", d.Remove("two"), 400)
	if d.LeastFree() != 0 || d.Used("") != 0 {
		t.Errorf("at least %d bytes were free, and %d are used", d.LeastFree(), d.Used(""))
	}
}

// A planned power cut loses the write whose sync it precedes.
func TestPlanCut(t *testing.T) {
	d := New(1000)
	d.PlanCut(2)
	if err := write(d, "one", 100); err != nil || d.Image() != nil {
		t.Fatal(err, d.Image())
	}
	if err := write(d, "two", 200); err != nil || d.Image().Used("") != 100 || d.Used("") != 300 {
		t.Errorf("the image has %d of %d bytes: %v", d.Image().Used(""), d.Used(""), err)
	}
}

// A power cut brings back no file whose space another program has taken.
func TestTakenSpaceStaysFree(t *testing.T) {
	d := New(1000)
	if err := errors.Join(d.MkdirAll("a", 0o700), write(d, "a/one", 300), d.Remove("a/one")); err != nil {
		t.Fatal(err)
	}
	d.Leave(100)
	if left := d.Cut(0, 0); left.Free() != 100 {
		t.Errorf("after a power cut %d bytes are free", left.Free())
	}
}
