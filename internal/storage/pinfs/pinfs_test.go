//go:build unix

package pinfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/directory"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// pinned returns a file system with a new, pinned directory.
func pinned(t *testing.T) (*FS, string) {
	disk, dir := New(), t.TempDir()+"/data"
	t.Cleanup(disk.Close)
	must(t, errors.Join(disk.MkdirAll(dir, 0o700), disk.Pin(dir)))
	return disk, dir
}

// tree returns the names, modes and contents of everything below dir.
func tree(t *testing.T, dir string) (text string) {
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		info, err := e.Info()
		must(t, err)
		content, _ := os.ReadFile(dir + "/" + name) // a directory has none
		text += fmt.Sprintf("%s %v %q\n", name, info.Mode(), content)
		return nil
	}))
	return text
}

// operate performs random operations below dir, and returns their results.
func operate(disk vfs.FS, dir string, seed uint64) (results []string) {
	r := rand.New(rand.NewPCG(seed, 0))
	folder := func() string { return dir + []string{"/x", "/x/y", "/z"}[r.IntN(3)] }
	name := func() string { return []string{dir, folder()}[r.IntN(2)] + []string{"/a", "/b"}[r.IntN(2)] }
	write := func(f vfs.File, err error) (any, error) {
		if err != nil {
			return nil, err
		}
		_, err = fmt.Fprint(f, r.IntN(1000))
		return nil, errors.Join(err, f.Close())
	}
	operations := []func() (any, error){
		func() (any, error) { return write(disk.Create(name(), "")) },
		func() (any, error) { return write(directory.CreatePrivate(disk, name())) },
		func() (any, error) { return write(disk.OpenReadWrite(name(), "")) },
		func() (any, error) { return write(disk.ReuseForWrite(name(), name(), "")) },
		func() (any, error) { return directory.ReadAtMost(disk, name(), 100) },
		func() (any, error) { return nil, disk.Link(name(), name()) },
		func() (any, error) { return nil, disk.Rename(name(), name()) },
		func() (any, error) { return nil, disk.Remove(name()) },
		func() (any, error) { return nil, disk.Remove(folder()) },
		func() (any, error) { return nil, disk.RemoveAll(folder()) },
		func() (any, error) { return nil, disk.MkdirAll(folder(), 0o700) },
		func() (any, error) {
			names, err := disk.List(disk.PathDir(name()))
			return slices.Sorted(slices.Values(names)), err
		},
		func() (any, error) {
			info, err := disk.Stat(name())
			if err != nil {
				return nil, err
			}
			return []any{info.Name(), info.Size(), info.Mode()}, nil
		},
		func() (any, error) {
			lock, err := disk.Lock(folder() + "/LOCK")
			if err != nil {
				return nil, err
			}
			return nil, lock.Close()
		},
	}
	for range 1000 {
		i := r.IntN(len(operations))
		result, err := operations[i]()
		errno, _ := errors.AsType[syscall.Errno](err)
		results = append(results, fmt.Sprint("operation ", i, result, err == nil, errno))
	}
	return results
}

// checkSwapped checks P1 after another directory has taken the path dir. The pinned one must behave like Pebble's file
// system in a directory that stays. find makes the pinned one visible, and returns its path.
func checkSwapped(t *testing.T, disk *FS, dir string, find func() string) {
	operate(vfs.Default, dir, 1)
	other, model := tree(t, dir), t.TempDir()
	got, want := operate(disk, dir, 2), operate(vfs.Default, model, 2)
	for i := range want {
		if got[i] != want[i] {
			t.Fatalf("step %d: %s; want %s", i, got[i], want[i])
		}
	}
	if err := disk.CheckPins(); err == nil || tree(t, dir) != other {
		t.Errorf("the check gives %v; the other directory had\n%s\nand has\n%s", err, other, tree(t, dir))
	}
	if got, want := tree(t, find()), tree(t, model); got != want {
		t.Errorf("the pinned directory has\n%s\nwant\n%s", got, want)
	}
}

func TestMoved(t *testing.T) {
	disk, dir := pinned(t)
	must(t, errors.Join(disk.CheckPins(), os.Rename(dir, dir+"-old"), os.Mkdir(dir, 0o700), disk.Pin(dir)))
	checkSwapped(t, disk, dir, func() string { return dir + "-old" })
}

// The test runs itself again in a mount namespace of its own.
func TestMountedOverIntegration(t *testing.T) {
	const inside = "HOLDFAST_TEST_NAMESPACE"
	if os.Getenv(inside) == "" {
		if err := exec.Command("unshare", "-rm", "true").Run(); err != nil {
			t.Skipf("no mount namespaces here: %v", err)
		}
		again := exec.Command("unshare", "-rm", "env", inside+"=1", os.Args[0], "-test.run="+t.Name())
		if said, err := again.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, said)
		}
		return
	}
	disk, dir := pinned(t)
	before, err := vfs.Default.GetDiskUsage(dir)
	must(t, errors.Join(err, exec.Command("mount", "-t", "tmpfs", "-o", "size=1m", "none", dir).Run()))
	if now, err := disk.GetDiskUsage(dir); err != nil || now.TotalBytes != before.TotalBytes {
		t.Errorf("the disk was %+v, and is %+v, %v", before, now, err)
	}
	checkSwapped(t, disk, dir, func() string {
		must(t, exec.Command("umount", dir).Run())
		return dir
	})
}

// P1 to P3: in these cases nothing at the path is changed.
func TestRefusals(t *testing.T) {
	for name, lose := range map[string]func(disk *FS, dir string) error{
		"deleted": func(_ *FS, dir string) error { return errors.Join(os.Remove(dir), os.Mkdir(dir, 0o700)) },
		"closed":  func(disk *FS, _ string) error { disk.Close(); return nil },
		"contents replaced": func(disk *FS, dir string) error {
			return errors.Join(os.Mkdir(dir+"/x", 0o700), disk.Pin(dir+"/x"), os.Rename(dir+"/x", dir+"-old"))
		},
	} {
		disk, dir := pinned(t)
		must(t, lose(disk, dir))
		operate(vfs.Default, dir, 1)
		before := tree(t, dir)
		if operate(disk, dir, 2); tree(t, dir) != before {
			t.Errorf("%s: the directory had\n%s\nand has\n%s", name, before, tree(t, dir))
		}
	}
}

// Links that leave a pinned directory are followed, except by RemoveAll. The FS may remove what it has pinned.
func TestLinks(t *testing.T) {
	disk, dir := pinned(t)
	outside := t.TempDir()
	must(t, errors.Join(os.Mkdir(dir+"/x", 0o700), disk.Pin(dir+"/x"), os.Symlink(outside, dir+"/x/link")))
	must(t, directory.Replace(disk, dir+"/x/link/a", dir+"/x/link/tmp", strings.NewReader("kept")))
	must(t, errors.Join(disk.RemoveAll(dir+"/x"), disk.CheckPins()))
	if tree(t, dir) != "" || !strings.Contains(tree(t, outside), "kept") {
		t.Errorf("inside: %q; outside: %q", tree(t, dir), tree(t, outside))
	}
}

// A file reserves space without growing, and syncs as much as one of Pebble's.
func TestFile(t *testing.T) {
	disk, dir := pinned(t)
	var whole [2]bool
	for i, one := range []vfs.FS{vfs.Default, disk} {
		f, err := one.Create(dir+"/a", "")
		must(t, err)
		_, err = io.WriteString(f, "abc")
		must(t, errors.Join(err, f.Preallocate(0, 1<<20), f.SyncData()))
		whole[i], err = f.SyncTo(3)
		must(t, errors.Join(err, f.Close()))
	}
	var s syscall.Stat_t
	must(t, syscall.Stat(dir+"/a", &s))
	reserved := s.Blocks*512 >= 1<<20 || runtime.GOOS != "linux"
	if s.Size != 3 || !reserved || whole[0] != whole[1] {
		t.Errorf("%d bytes in %d blocks; SyncTo gives %v", s.Size, s.Blocks, whole)
	}
}

// Only the named directory goes without syncs. A sync of a closed file fails if it is attempted.
func TestSkipSyncs(t *testing.T) {
	disk, dir := pinned(t)
	for _, skipped := range []string{dir, ""} {
		disk.SkipSyncs(skipped)
		for name, want := range map[string]bool{dir + "/table": skipped == "", dir + "-backup": true} {
			f, err := disk.Create(name, vfs.WriteCategoryUnspecified)
			must(t, err)
			must(t, f.Close())
			_, err = f.SyncTo(1)
			for _, err := range []error{err, f.Sync(), f.SyncData()} {
				if synced := err != nil; synced != want {
					t.Errorf("without syncs in %q, %s is synced: %v", skipped, name, synced)
				}
			}
		}
	}
}
