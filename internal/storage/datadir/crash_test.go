package datadir

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"holdfast/internal/lib/directory"
)

// The fault model of these tests: after a power cut, all synced data exists. Of the rest, any
// blocks of files and any directory entries may exist. Before each file operation, the tests clone
// the disk in states that a power cut could leave: with nothing, some and all of the unsynced data.

// clones returns the possible states of the disk after a crash, before each operation of run and
// after the last one. For each of them, there is the synced state and 4*rounds others.
func clones(t *testing.T, mem *vfs.MemFS, rounds int, run func(fs vfs.FS) error) []*vfs.MemFS {
	t.Helper()
	var found []*vfs.MemFS
	random := rand.New(rand.NewPCG(7, 7))
	takeAll := func() {
		found = append(found, mem.CrashClone(vfs.CrashCloneCfg{}))
		for range rounds {
			for _, percent := range []int{20, 50, 80, 100} {
				found = append(found, mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: random}))
			}
		}
	}
	fs := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			takeAll()
		}
		return nil
	}))
	if err := run(fs); err != nil {
		t.Fatal(err)
	}
	takeAll()
	return found
}

// After a power cut during Init, the directory is fresh or complete, and never refused (D1, D2).
// After Init it is complete. A fresh one can be created again, even with a second power cut.
func TestPowerCutDuringInit(t *testing.T) {
	mem := vfs.NewCrashableMem()
	found := clones(t, mem, 4, initialise)
	fresh, complete := 0, 0
	for i, disk := range found {
		name := fmt.Sprintf("clone %d", i)
		if checkFreshOrComplete(t, name, disk) {
			complete++
			continue
		}
		fresh++
		if i%29 == 0 { // a second crash while the leftovers are removed
			for j, second := range clones(t, disk, 1, initialise) {
				checkFreshOrComplete(t, fmt.Sprintf("%s, then clone %d", name, j), second)
			}
		}
	}
	if fresh == 0 || complete == 0 {
		t.Errorf("of %d clones %d were fresh and %d complete; the test saw only one side", len(found), fresh, complete)
	}
	for i, disk := range found[len(found)-5:] {
		if !checkFreshOrComplete(t, fmt.Sprintf("final clone %d", i), disk) {
			t.Errorf("Init had returned, but final clone %d is fresh", i)
		}
	}
}

// If the data directory existed before, but its name was not synced, it still survives a power cut
// after Init.
func TestPowerCutInAForeignDirectory(t *testing.T) {
	mem := vfs.NewCrashableMem()
	if err := errors.Join(directory.MakeDir(mem, mem.PathDir(root)), mem.MkdirAll(root, 0o700), initialise(mem)); err != nil {
		t.Fatal(err)
	}
	if !checkFreshOrComplete(t, "after the power cut", mem.CrashClone(vfs.CrashCloneCfg{})) {
		t.Error("Init had returned, and the directory is gone: the member would begin anew")
	}
}

func initialise(fs vfs.FS) error {
	d, err := Open(fs, root, testOptions)
	if err != nil {
		return err
	}
	return errors.Join(d.Init(identity, "alpha", makeBoth(d.Encrypting(fs))), d.Close())
}

// checkFreshOrComplete opens the directory, and checks its contents if it is complete.
func checkFreshOrComplete(t *testing.T, name string, disk vfs.FS) (complete bool) {
	t.Helper()
	d, err := Open(disk, root, testOptions)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	defer mustClose(t, d)
	if d.Fresh() {
		names, err := disk.List(root)
		if err != nil || len(names) != 1 {
			t.Errorf("%s: fresh, but holds %q (%v)", name, names, err)
		}
		return false
	}
	if d.Encrypted() != testOptions.Keys.Encrypts() || d.Identity() != identity || d.name != "alpha" {
		t.Errorf("%s: belongs to %v, %q", name, d.Identity(), d.name)
	}
	checkWhole(t, name, d.Encrypting(disk), d.LogDir())
	checkWhole(t, name, d.Encrypting(disk), d.StoreDir())
	if _, err := disk.Stat(root + "/" + initialisingName); err == nil {
		t.Errorf("%s: complete, but the marker is still there", name)
	}
	return true
}

func checkWhole(t *testing.T, name string, disk vfs.FS, dir string) {
	t.Helper()
	f, err := disk.Open(disk.PathJoin(dir, "content"))
	if err != nil {
		t.Errorf("%s: %v", name, err)
		return
	}
	content, err := io.ReadAll(f)
	if err = errors.Join(err, f.Close()); err != nil || string(content) != "whole" {
		t.Errorf("%s: %s holds %q, %v", name, dir, content, err)
	}
}

// After a power cut during a switch, the old or the new store is current, and its data is complete
// (D3).
func TestPowerCutDuringSwitch(t *testing.T) {
	mem := made(t)
	seen := map[string]int{}
	found := clones(t, mem, 8, func(fs vfs.FS) error {
		d, err := Open(fs, root, testOptions)
		if err != nil {
			return err
		}
		name, path, err := d.NextStoreDir()
		return errors.Join(err, fill(d.Encrypting(fs), path), d.SwitchStore(name), d.RemoveStaleStores(), d.Close())
	})
	for i, disk := range found {
		name := fmt.Sprintf("clone %d", i)
		if !checkFreshOrComplete(t, name, disk) {
			t.Errorf("%s is fresh", name)
			continue
		}
		d := mustOpen(t, disk)
		seen[d.StoreDir()]++
		if err := d.RemoveStaleStores(); err != nil {
			t.Error(err)
		}
		if i >= len(found)-5 && d.StoreDir() != root+"/store-2" {
			t.Errorf("SwitchStore had returned, but %s is at %s", name, d.StoreDir())
		}
		mustClose(t, d)
		checkFreshOrComplete(t, name+", after removing what is stale", disk)
	}
	if seen[root+"/store-1"] == 0 || seen[root+"/store-2"] == 0 {
		t.Errorf("the test saw only one side: %v", seen)
	}
}

var errDisk = errors.New("the disk says no")

// failing returns a file system whose operation n fails, counted from 0.
func failing(fs vfs.FS, n int) vfs.FS {
	return errorfs.Wrap(fs, errorfs.InjectorFunc(func(errorfs.Op) error {
		n--
		if n == -1 {
			return errDisk
		}
		return nil
	}))
}

// Each file operation of Init and of a switch fails once. The error must be reported, the lock
// released, and the directory must open again.
func TestEveryOperationFailsOnce(t *testing.T) {
	for n := 0; ; n++ {
		mem := vfs.NewCrashableMem()
		err := initialise(failing(mem, n))
		if err == nil {
			if n < 20 {
				t.Errorf("Init did only %d operations; the test tests nothing", n)
			}
			break
		}
		if !errors.Is(err, errDisk) {
			t.Errorf("operation %d: %v", n, err)
		}
		checkFreshOrComplete(t, fmt.Sprintf("after failure %d", n), mem)
		checkFreshOrComplete(t, fmt.Sprintf("after failure %d and a power cut", n), mem.CrashClone(vfs.CrashCloneCfg{}))
	}
	for n := 0; ; n++ {
		mem := made(t)
		d := mustOpen(t, mem)
		d.fs = failing(mem, n)
		name, path, err := d.NextStoreDir()
		if err == nil {
			err = errors.Join(fill(d.Encrypting(mem), path), d.SwitchStore(name))
		}
		if err == nil {
			break
		}
		if !errors.Is(err, errDisk) {
			t.Errorf("operation %d: %v", n, err)
		}
		mustClose(t, d)
		checkFreshOrComplete(t, fmt.Sprintf("after failure %d of a switch", n), mem)
		checkFreshOrComplete(t, fmt.Sprintf("after failure %d of a switch and a power cut", n), mem.CrashClone(vfs.CrashCloneCfg{}))
	}
}

// After a power cut during a restore, the directory is complete, or only another restore can create
// it again. A member would start there without data.
func TestPowerCutDuringRestore(t *testing.T) {
	restore := func(fs vfs.FS) error {
		d, err := Open(fs, root, Options{Restoring: true, Keys: testOptions.Keys})
		if err != nil {
			return err
		}
		if d.Fresh() {
			err = d.Init(identity, "alpha", makeBoth(d.Encrypting(fs)))
		}
		return errors.Join(err, d.Close())
	}
	refused, complete := 0, 0
	for i, disk := range clones(t, vfs.NewCrashableMem(), 4, restore) {
		names, _ := disk.List(root)
		begun := len(slices.DeleteFunc(names, func(name string) bool { return name == lockName || isTemporary(name) })) > 0
		d, err := Open(disk, root, testOptions)
		switch {
		case errors.Is(err, ErrRestoring):
			refused++
			if err := restore(disk); err != nil {
				t.Fatalf("clone %d: another restore: %v", i, err)
			}
			if d, err = Open(disk, root, testOptions); err != nil || d.Fresh() {
				t.Fatalf("clone %d: after another restore: %v", i, err)
			}
		case err != nil:
			t.Fatalf("clone %d: %v", i, err)
		case d.Fresh() && begun:
			t.Errorf("clone %d: a member begins anew where a restore had begun, beside %q", i, names)
		case !d.Fresh():
			complete++
		}
		mustClose(t, d)
	}
	if refused == 0 || complete == 0 {
		t.Errorf("%d clones were refused, %d complete", refused, complete)
	}
}
