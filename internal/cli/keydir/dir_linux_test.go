package keydir

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/internal/cli/keyfile"
	"holdfast/internal/testkit/seed"
	"holdfast/internal/testkit/servertest"
)

type files = map[string]string

// folder is a Dir of the prefix /p/ with a command, in the current directory's "out".
type folder struct {
	*testing.T
	*Dir
}

func openFolder(t *testing.T) folder {
	t.Helper()
	d, err := Open("out", Spec{Prefix: "/p/", MayBeEmpty: true, Command: []string{"reload"}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.Close() }) // the test may have closed it
	return folder{t, d}
}

func newFolder(t *testing.T) folder {
	t.Chdir(t.TempDir())
	return openFolder(t)
}

func keysOf(tree files) keyfile.Source {
	return func(visit func(key, value []byte) error) error {
		for _, name := range slices.Sorted(maps.Keys(tree)) {
			if err := visit([]byte("/p/"+name), []byte(tree[name])); err != nil {
				return err
			}
		}
		return nil
	}
}

func (f folder) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f folder) sh(script string) {
	f.Helper()
	if said, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
		f.Fatalf("%s: %v\n%s", script, err, said)
	}
}

func (f folder) update(tree files, wantChange bool) {
	f.Helper()
	f.must(f.Reclaim())
	if changed, _, err := f.Update(1, keysOf(tree), nil); err != nil || changed != wantChange {
		f.Fatalf("%q: changed is %t: %v", tree, changed, err)
	}
}

// shows checks both ways into the folder, and that Live has nothing else.
func (f folder) shows(want files) {
	f.Helper()
	if got, err := servertest.ReadFiles("out/current"); err != nil || !maps.Equal(got, want) {
		f.Fatalf("current has %q, want %q: %v", got, want, err)
	}
	names := map[string]bool{dataLink: true, ".." + f.Version(): true}
	for name, content := range want {
		top, _, _ := strings.Cut(name, "/")
		names[top] = true
		if got, err := os.ReadFile("out/live/" + name); err != nil || string(got) != content {
			f.Fatalf("live has %q in %s, want %q: %v", got, name, content, err)
		}
	}
	entries, err := os.ReadDir("out/live")
	if err != nil || len(entries) != len(names) {
		f.Fatalf("live has %v, want %v: %v", entries, names, err)
	}
}

// TestVersionsAgainstModel draws trees, refusals, acceptances and restarts (D1, D4, D6).
func TestVersionsAgainstModel(t *testing.T) {
	f, r := newFolder(t), seed.Rand(t)
	current, accepted := files{}, ""
	f.update(current, true)
	for range 40 {
		next := files{}
		for range r.IntN(4) {
			next[[]string{"a", "b/c", "b/d", ".e"}[r.IntN(4)]] = []string{"", "1"}[r.IntN(2)]
		}
		refuses := r.IntN(3) == 0
		changed, _, err := f.Update(1, keysOf(next), func(dir string) error {
			if got, err := servertest.ReadFiles(dir); err != nil || !maps.Equal(got, next) {
				t.Errorf("the check sees %q, want %q: %v", got, next, err)
			}
			if f.shows(current); refuses {
				return errors.New("no")
			}
			return nil
		})
		differs := !maps.Equal(next, current)
		_, refused := errors.AsType[*CheckError](err)
		if refused != (differs && refuses) || changed != (differs && !refuses) {
			t.Fatalf("from %q to %q: changed is %t: %v", current, next, changed, err)
		}
		if changed {
			current = next
		}
		switch r.IntN(3) {
		case 0:
			f.must(f.Accept())
			accepted = f.Version()
		case 1:
			f.must(f.Close())
			f = openFolder(t)
		}
		f.shows(current)
		f.must(f.Sweep())
		kept, _ := fs.Glob(os.DirFS("out"), "rev-*")
		want := slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values([]string{accepted, f.Version()}))),
			func(name string) bool { return name == "" })
		if !slices.Equal(kept, want) || f.IsAccepted() != (accepted == f.Version()) {
			t.Fatalf("the versions are %q, want %q; IsAccepted is %t", kept, want, f.IsAccepted())
		}
	}
}

// TestLiveAfterCrash leaves Live as each step of an update would, and starts again.
func TestLiveAfterCrash(t *testing.T) {
	const old = `rm -r live; cp -a ../old live; `
	for _, crash := range []string{
		old,
		old + `cp -a $new live/..$new`,
		old + `cp -a $new live/..$new; ln -s ..$new live/..data_tmp`,
		old + `cp -a $new live/..$new; ln -sfn ..$new live/..data`,
		old + `cp -a $new live/..$new; ln -sfn ..$new live/..data; ln -s ..data/b live/b; rm live/a`,
	} {
		f := newFolder(t)
		f.update(files{"a": "1"}, true)
		f.sh("cp -a out/live old")
		f.update(files{"b": "2"}, true)
		f.sh("cd out; new=$(readlink current); " + crash)
		f.must(f.Complete())
		f.shows(files{"b": "2"})
	}
}

// TestFolderOfRelease090: its version and its mark stay valid, and it gets Live and its prefix.
func TestFolderOfRelease090(t *testing.T) {
	t.Chdir(t.TempDir())
	servertest.WriteFiles(t, "out", files{".holdfast-export": "", "rev-7-ABCDEFGH/a": "1",
		".reloaded": "rev-7-ABCDEFGH a827c9e1f92f80f868c6e7cf279187bab777733d7daaf9dae3c14672151ecd6c\n"})
	folder{T: t}.sh("ln -s rev-7-ABCDEFGH out/current")
	f := openFolder(t)
	f.update(files{"a": "1"}, false)
	f.shows(files{"a": "1"})
	const golden = `{"prefix":"/p/","version":"rev-7-ABCDEFGH",` +
		`"names":"ffe9aaeaa2a2d5048174df0b80599ef0197ec024c4b051bc9860cff58ef7f9f3"}` + "\n"
	if got, err := os.ReadFile("out/.source"); string(got) != golden || !f.IsAccepted() {
		t.Errorf("got %s, %v; IsAccepted is %t", got, err, f.IsAccepted())
	}
	f.must(f.Close())
	if _, err := Open("out", Spec{Prefix: "/q/"}); err == nil || !strings.Contains(err.Error(), `the prefix "/p/"`) {
		t.Errorf("with another prefix: %v", err)
	}
}

// TestOthersInTheFolder: added files cause no version, and nothing keeps the follower from its next one.
func TestOthersInTheFolder(t *testing.T) {
	f := newFolder(t)
	tree := files{"a": "1", "b": "2"}
	f.update(tree, true)
	f.sh("touch out/current/a.db out/live/..data/a.db out/live/pid")
	f.update(tree, false)
	f.sh("rm out/live/pid")
	delete(tree, "b")
	f.update(tree, true)
	for script, isNew := range map[string]bool{
		"echo edited >out/live/a":                          true,
		"rm out/live/a; echo edited >out/live/a":           false,
		"rm -r out/live":                                   false,
		"rm out/.holdfast-export":                          false,
		"find out -mindepth 1 -delete":                     true,
		"find out -mindepth 1 -delete; touch out/programs": true,
		"rm -r out": true,
	} {
		f.sh(script)
		f.update(tree, isNew)
		f.shows(tree)
	}
}

// TestPrivateStaysPrivate checks D5, in both places and for the next version.
func TestPrivateStaysPrivate(t *testing.T) {
	defer unix.Umask(unix.Umask(0o022))
	f := newFolder(t)
	wantModes := func(want map[string]fs.FileMode) {
		t.Helper()
		for name, mode := range want {
			for _, way := range []string{Current, Live} {
				if info, err := os.Stat(filepath.Join("out", way, name)); err != nil || info.Mode().Perm() != mode {
					t.Errorf("%s/%s is %v, want %v: %v", way, name, info.Mode(), mode, err)
				}
			}
		}
	}
	tree := files{"key": "1", "tls/a": "2", "open": "3", "late": "4"}
	f.update(tree, true)
	f.sh("chmod 600 out/current/key; chmod 750 out/live/tls; chmod 777 out/current/open")
	f.must(f.Complete())
	wantModes(map[string]fs.FileMode{"key": 0o600, "tls": 0o750})
	f.sh("chmod 640 out/live/late")
	tree["key"] = "new"
	f.update(tree, true)
	wantModes(map[string]fs.FileMode{"key": 0o600, "tls": 0o750, "open": 0o644, "late": 0o640})
	f.update(files{"open": "3"}, true)
	f.update(files{"open": "4"}, true)
	f.update(tree, true)
	wantModes(map[string]fs.FileMode{"key": 0o600, "tls": 0o750, "open": 0o644, "late": 0o640})
}

// TestLastModeReturns: a key comes back with the mode that its file had last, and not with an earlier one.
func TestLastModeReturns(t *testing.T) {
	defer unix.Umask(unix.Umask(0o022))
	f := newFolder(t)
	f.update(files{"key": "1"}, true)
	for _, c := range []struct{ current, live, want string }{
		{"600", "600", "600"}, {"644", "644", "644"}, {"600", "640", "600"}, {"640", "640", "640"},
	} {
		f.sh("chmod " + c.current + " out/current/key; chmod " + c.live + " out/live/key")
		f.update(files{"other": "1"}, true)
		f.update(files{"key": "1"}, true)
		f.sh(`for way in live current; do [ "$(stat -Lc %a out/$way/key)" = ` + c.want + ` ] || exit; done`)
	}
}

// TestPrivateKeepsItsOwner: under a strict umask, giving a file away is all that an operator has to do.
func TestPrivateKeepsItsOwner(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root can give a file away")
	}
	defer unix.Umask(unix.Umask(0o027))
	f := newFolder(t)
	f.update(files{"key": "1"}, true)
	f.sh("chown 1234:5678 out/live/key")
	f.must(f.Complete())
	f.update(files{"key": "2"}, true)
	f.update(files{"other": "2"}, true)
	f.update(files{"key": "3"}, true)
	f.sh(`for way in live current; do [ "$(stat -Lc '%u %g %a' out/$way/key)" = '1234 5678 640' ]; done`)

	// The former owner does not get a file again that the operator has taken back.
	f.sh("chown --reference=out out/live/key out/current/key")
	f.update(files{"other": "2"}, true)
	f.update(files{"key": "4"}, true)
	f.sh(`for way in live current; do [ "$(stat -Lc %u out/$way/key)" = 0 ] || exit; done`)
}

// TestForeignFolder: a name that looks like a version makes no folder ours (D3).
func TestForeignFolder(t *testing.T) {
	t.Chdir(t.TempDir())
	servertest.WriteFiles(t, "out", files{"rev-1-20240101/x": "x"})
	if _, err := Open("out", Spec{Prefix: "/p/"}); err == nil {
		t.Error("the folder is taken")
	}
}

// TestCheckOfTheCurrentVersion: a new check sees the version that is there, unless the command has accepted it.
func TestCheckOfTheCurrentVersion(t *testing.T) {
	f := newFolder(t)
	tree, refuse := files{"a": "1"}, func(string) error { return errors.New("broken") }
	f.update(tree, true)
	f.must(f.Close())
	f = openFolder(t)
	if _, _, err := f.Update(1, keysOf(tree), refuse); err == nil || !f.IsRefused() {
		t.Errorf("an unchecked version passes: %v", err)
	}
	f.must(f.Accept())
	if _, _, err := f.Update(1, keysOf(tree), refuse); err != nil || f.IsRefused() {
		t.Errorf("an accepted version is refused: %v", err)
	}
}

// TestStubbornDisk: neither a version that cannot be removed nor a full disk makes the follower stop or repeat itself.
func TestStubbornDisk(t *testing.T) {
	// The mounts belong to this thread, which ends with the test.
	runtime.LockOSThread()
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		t.Skip("it needs root: ", err)
	}
	f := folder{T: t}
	f.must(unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	f.must(unix.Chdir(t.TempDir())) // the thread has a directory of its own now
	f.must(os.Mkdir("out", 0o700))
	f.must(unix.Mount("tmpfs", "out", "tmpfs", 0, "size=256k"))
	defer func() { f.must(unix.Unmount("out", unix.MNT_DETACH)) }()
	f = openFolder(t)

	f.update(files{"a": "1"}, true)
	busy := "out/" + f.Version() + "/a" // like a file that is open on NFS, a mount point cannot be removed
	f.must(unix.Mount(busy, busy, "", unix.MS_BIND, ""))
	f.update(files{"a": "2"}, true)
	f.update(files{"a": "3"}, true)
	if err := f.Sweep(); !errors.Is(err, unix.EBUSY) {
		t.Errorf("Sweep returns %v", err)
	}

	if err := os.WriteFile("out/ballast", make([]byte, 1<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
		t.Fatal(err)
	}
	if err := f.Accept(); err != nil || !f.IsAccepted() {
		t.Errorf("the mark is lost: %v", err)
	}
	if _, _, err := f.Update(1, keysOf(files{"a": "4"}), nil); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("Update returns %v", err)
	}
	f.shows(files{"a": "3"})
}
