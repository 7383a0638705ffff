package datadir

import (
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/directory"
)

// skippingDisk is a syncSkipper in memory, where a test can cut the power. It counts the syncs that it makes.
type skippingDisk struct {
	vfs.FS
	skipped string
	syncs   int
}

func (d *skippingDisk) SkipSyncs(dir string) { d.skipped = dir }

func (d *skippingDisk) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := d.FS.Create(name, category)
	return skippingFile{f, d, name}, err
}

func (d *skippingDisk) OpenDir(name string) (vfs.File, error) {
	f, err := d.FS.OpenDir(name)
	return skippingFile{f, d, name}, err
}

type skippingFile struct {
	vfs.File
	disk *skippingDisk
	name string
}

func (f skippingFile) Sync() error {
	if f.disk.skipped != "" && strings.HasPrefix(f.name, f.disk.skipped) {
		return nil
	}
	f.disk.syncs++
	return f.File.Sync()
}

// With NoSync, only the names of a new directory are synced. After one Open without it, a power cut loses nothing.
func TestNoSync(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, nested := range []bool{false, true} {
		memory := vfs.NewCrashableMem()
		disk := &skippingDisk{FS: memory}
		d, err := Open(disk, "/data", Options{NoSync: true, Nested: nested})
		must(err)
		must(d.Init(identity, "alpha", makeBoth(disk)))
		mustClose(t, d)
		if disk.syncs > 3 {
			t.Errorf("%d syncs", disk.syncs)
		}

		d, err = Open(memory, "/data", Options{})
		must(err)
		mustClose(t, d)
		left := memory.CrashClone(vfs.CrashCloneCfg{})
		if _, err := left.Stat(d.join(unsyncedName)); err == nil || len(d.Warnings()) > 0 {
			t.Errorf("UNSYNCED stays, or there are warnings: %q", d.Warnings())
		}
		for _, dir := range []string{d.LogDir(), d.StoreDir()} {
			if content, err := directory.ReadAtMost(left, dir+"/content", 100); string(content) != "whole" {
				t.Errorf("after a power cut, %s has %q: %v", dir, content, err)
			}
		}
		d, err = Open(left, "/data", Options{})
		must(err)
		mustClose(t, d)
	}
}
