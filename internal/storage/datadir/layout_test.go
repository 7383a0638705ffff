package datadir

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/directory"
)

func createWith(fs vfs.FS, path string, o Options) error {
	d, err := Open(fs, path, o)
	if err != nil {
		return err
	}
	if d.Fresh() {
		err = d.Init(identity, "alpha", makeBoth(fs))
	}
	return errors.Join(err, d.Close())
}

// After a power cut at any step, each layout can be finished, and has its guard (D6). The guard
// never exists before the data.
func TestPowerCutInEachLayout(t *testing.T) {
	for _, o := range []Options{{}, {Nested: true}, {WALDir: "/fast"}, {Nested: true, WALDir: "/fast"}} {
		guard, files := root+"/member", root
		if o.Nested {
			guard, files = root+"/member/snap/db", root+"/member"
		}
		disks := clones(t, vfs.NewCrashableMem(), 1, func(fs vfs.FS) error { return createWith(fs, root, o) })
		for i, disk := range disks {
			name := fmt.Sprintf("%+v, clone %d", o, i)
			guarded, _ := isGuard(disk, guard)
			if _, err := disk.Stat(files + "/FORMAT"); guarded && err != nil || !guarded && i >= len(disks)-5 {
				t.Fatalf("%s: guard %v, FORMAT: %v", name, guarded, err)
			}
			if err := createWith(disk, root, o); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			d, err := Open(disk, root, Options{Nested: !o.Nested}) // either name opens either layout
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			guarded, err = isGuard(disk, guard)
			if !guarded || d.Fresh() || d.Path() != files || len(d.Warnings()) > 0 || strings.HasPrefix(d.LogDir(), "/fast/") != (o.WALDir != "") {
				t.Fatalf("%s: guard %v (%v), files in %s, log in %s, warnings %q", name, guarded, err, d.Path(), d.LogDir(), d.Warnings())
			}
			checkWhole(t, name, disk, d.LogDir())
			checkWhole(t, name, disk, d.StoreDir())
			mustClose(t, d)
		}
	}
}

// The guard is no foreign file if the folder member is opened as the data directory. Otherwise the
// doctor would advise moving it away.
func TestGuardIsNotForeign(t *testing.T) {
	fs := vfs.NewMem()
	if err := createWith(fs, root, Options{Nested: true}); err != nil {
		t.Fatal(err)
	}
	d, err := Open(fs, root+"/member", Options{ReadOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	defer mustClose(t, d)
	if foreign := d.Foreign(); len(foreign) > 0 {
		t.Errorf("foreign files: %q", foreign)
	}
}

// Empty folders that a launcher makes for etcd prevent no start, whether they come before or after the member's data.
// With a file in them they are etcd's data.
func TestEmptyFoldersOfEtcd(t *testing.T) {
	for _, folders := range [][]string{{"wal"}, {"wal", "snap"}, {"wal/lost+found"}} {
		for _, nested := range []bool{false, true} {
			fs := vfs.NewMem()
			for range 2 {
				for _, folder := range folders {
					if err := fs.MkdirAll(root+"/member/"+folder, 0o700); err != nil {
						t.Fatal(err)
					}
				}
				if err := createWith(fs, root, Options{Nested: nested}); err != nil {
					t.Fatalf("%q: %v", folders, err)
				}
			}
			d, err := Open(fs, root, Options{})
			if err != nil {
				t.Fatal(err)
			}
			if guarded, _ := isGuard(fs, root+"/member/snap/db"); !guarded || d.Fresh() || len(d.Warnings()) > 0 {
				t.Errorf("%q: guard %v, fresh %v, warnings %q", folders, guarded, d.Fresh(), d.Warnings())
			}
			mustClose(t, d)
			mustWrite(t, fs, root+"/member/wal/0.wal", "")
			if c, err := Survey(fs, root); err != nil || !c.Etcd {
				t.Errorf("%q with a log: %+v, %v", folders, c, err)
			}
		}
	}

	fs := vfs.NewMem()
	err := errors.Join(createWith(fs, root, Options{}), fs.Remove(root+"/member"),
		fs.MkdirAll(root+"/member/wal", 0o700), createWith(fs, root, Options{}))
	if guarded, _ := isGuard(fs, root+"/member"); err != nil || !guarded {
		t.Errorf("in the place of a flat directory's guard: guard %v, %v", guarded, err)
	}
}

func TestLayoutRefusals(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	fs := vfs.NewMem()
	d, err := Open(fs, root, Options{Nested: true})
	must(err)
	mustClose(t, d)
	if names, _ := fs.List(root); len(names) > 0 {
		t.Errorf("a failed first start has left %q", names)
	}

	mustWrite(t, fs, root+"/member/snap/db", GuardText)
	if _, err := Open(fs, root, Options{}); !errors.Is(err, ErrNoFormat) || !strings.Contains(err.Error(), "not a backup") {
		t.Errorf("only a copy of the guard: %v", err)
	}

	fs = vfs.NewMem()
	must(createWith(fs, root, Options{WALDir: "/fast"}))
	must(fs.Rename("/fast", "/faster"))
	if _, err := Open(fs, root, Options{WALDir: "/fast"}); !errors.Is(err, ErrUnpaired) {
		t.Errorf("without the log's disk: %v", err)
	}
	must(createWith(fs, root, Options{WALDir: "/faster"}))
	must(createWith(fs, root, Options{}))

	must(fs.Remove(root + "/member"))
	mustWrite(t, fs, root+"/member/wal/0.wal", "")
	before := fs.String()
	_, err = Open(fs, root, Options{})
	if _, mixed := errors.AsType[*Mixed](err); !mixed || fs.String() != before {
		t.Errorf("data of both: %v\n%s", err, fs.String())
	}
}

// After a power cut at any step of ReplaceEtcd, member has the data of exactly one of the two, and
// the next call ends with Holdfast's data and one copy of etcd's.
func TestPowerCutDuringReplaceEtcd(t *testing.T) {
	replace := func(mem *vfs.MemFS, fs vfs.FS) error {
		_, err := ReplaceEtcd(fs, root, Replacement{
			Now:   time.Unix(0, 0),
			Build: func(path string) error { return createWith(fs, path, Options{Nested: true, Restoring: true}) },
			Exchange: func(a, b string) error { // directly on mem, so that no clone sees a part of it
				return errors.Join(mem.Rename(a, a+".x"), mem.Rename(b, a), mem.Rename(a+".x", b),
					directory.SyncDir(mem, mem.PathDir(a)), directory.SyncDir(mem, mem.PathDir(b)))
			},
		})
		return err
	}
	mem := vfs.NewCrashableMem()
	if err := errors.Join(directory.MakeDir(mem, root+"/member/wal"), fill(mem, root+"/member/wal")); err != nil {
		t.Fatal(err)
	}
	for i, disk := range clones(t, mem, 1, func(fs vfs.FS) error { return replace(mem, fs) }) {
		name := fmt.Sprint("clone ", i)
		if c, err := Survey(disk, root); err != nil || c.Etcd == c.Nested {
			t.Fatalf("%s: %+v, %v", name, c, err)
		}
		if err := replace(disk, disk); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		d := mustOpen(t, disk)
		checkWhole(t, name, disk, d.StoreDir())
		checkWhole(t, name, disk, root+"/"+keptPrefix+"19700101T000000Z/member/wal")
		mustClose(t, d)
	}
}

// A --wal-dir among the member's own files means the default, so that the member starts again.
func TestWALDirAmongOwnFiles(t *testing.T) {
	for _, inside := range []string{"/member/wal", "/member", "/log", "/scratch/x"} {
		for _, nested := range []bool{false, true} {
			fs, o := vfs.NewMem(), Options{Nested: nested, WALDir: root + inside}
			if err := createWith(fs, root, o); err != nil {
				t.Fatalf("%+v: %v", o, err)
			}
			d, err := Open(fs, root, o)
			if err != nil {
				t.Fatalf("%+v: %v", o, err)
			}
			if d.LogDir() != d.Path()+"/log" || len(d.Warnings()) != 1 {
				t.Errorf("%+v: log in %s, warnings %q", o, d.LogDir(), d.Warnings())
			}
			mustClose(t, d)
		}
	}
}

// A copy of a data directory never writes to the log of the original. One that was moved keeps its log.
func TestCopiedLogIsRefused(t *testing.T) {
	fs := vfs.NewMem()
	if err := createWith(fs, root, Options{WALDir: "/fast"}); err != nil {
		t.Fatal(err)
	}
	for from, to := range map[string]string{"/fast": "/fast2", root: "/copy"} {
		if _, err := vfs.Clone(fs, fs, from, to); err != nil {
			t.Fatal(err)
		}
	}
	logOf := func(path, walDir string) string {
		d, err := Open(fs, path, Options{WALDir: walDir})
		if err != nil {
			return err.Error()
		}
		defer d.Close()
		return d.LogDir()
	}
	for _, step := range []struct{ path, walDir, want string }{
		{root, "/fast2", "has two logs"},
		{"/copy", "", "are copies of one data directory"},
		{"/copy", "/fast", "are copies of one data directory"},
		{"/copy", "/empty", "are copies of one data directory"},
		{"/copy", "/fast2", "/fast2/holdfast-"},
		{"/copy", "", "/fast2/holdfast-"},
		{root, "", "/fast/holdfast-"},
	} {
		if got := logOf(step.path, step.walDir); !strings.Contains(got, step.want) || strings.HasPrefix(step.want, "/") && !strings.HasPrefix(got, step.want) {
			t.Errorf("%+v: %s", step, got)
		}
	}
	if err := fs.Rename(root, "/moved"); err != nil {
		t.Fatal(err)
	}
	if got := logOf("/moved", ""); !strings.HasPrefix(got, "/fast/holdfast-") {
		t.Errorf("after a move: %s", got)
	}
}

func TestFailedReplaceEtcdLeavesNoLog(t *testing.T) {
	fs := vfs.NewMem()
	mustWrite(t, fs, root+"/member/wal/0.wal", "")
	_, err := ReplaceEtcd(fs, root, Replacement{
		Build:    func(path string) error { return createWith(fs, path, Options{Nested: true, WALDir: "/fast"}) },
		Exchange: func(_, _ string) error { return errors.ErrUnsupported },
	})
	if left, _ := fs.List("/fast"); !errors.Is(err, errors.ErrUnsupported) || len(left) > 0 {
		t.Errorf("%v; --wal-dir holds %q", err, left)
	}
}
