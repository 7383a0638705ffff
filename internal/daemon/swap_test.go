package daemon_test

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/daemon"
	"holdfast/internal/lib/crypt/crypttest"
	"holdfast/internal/storage/datadir"
	"holdfast/internal/testkit/membertest"
	"holdfast/internal/testkit/seed"
	"holdfast/internal/testkit/servertest"
)

// directorySwap is a way in which an operator replaces the files of a running member.
type directorySwap struct {
	path      string                      // what is replaced
	move      func(from, to string) error // nil means os.Rename
	nested    bool
	walDir    bool
	encrypted bool
	extras    bool // the audit file and --scratch-dir are in the data directory, under another spelling of its path
	linked    bool // path is a symbolic link
	deleted   bool // the member's own files are not kept
}

// TestSwappedDirectory checks datadir.D4. A member goes on working after its directory was replaced, until it notices.
// The new directory must stay untouched, and the old one must have every acknowledged write.
func TestSwappedDirectory(t *testing.T) {
	for name, swap := range map[string]directorySwap{
		"data":        {path: "data"},
		"encrypted":   {path: "data", encrypted: true, walDir: true},
		"extras":      {path: "data", encrypted: true, extras: true},
		"member":      {path: "data/member", nested: true},
		"wal-dir":     {path: "wal", walDir: true},
		"link":        {path: "data", linked: true},
		"link to log": {path: "data/log", linked: true},
		"contents":    {path: "data", move: moveContents},
		"deleted":     {path: "data", deleted: true},
	} {
		if !leftOut(name, "member") {
			membertest.RunVirtual(t, name, swap.test)
		}
	}
}

func (s directorySwap) test(t *testing.T) {
	must, top := fatalOnError(t), t.TempDir()
	path, aside, restored := filepath.Join(top, s.path), top+"/aside", top+"/restored"
	c, o := settings(), daemon.Options{Sizes: membertest.SmallFiles}
	c.DataDir = top + "/data"
	if s.move == nil {
		s.move = os.Rename
	}
	if s.nested {
		must(os.MkdirAll(path, 0o700))
	}
	if s.walDir {
		c.WALDir = top + "/wal"
	}
	if s.encrypted {
		c.EncryptionKey, c.ScratchDir = []string{crypttest.KeyFile(t)}, top+"/scratch"
	}
	// An earlier copy is the worst replacement, because its files have the same names.
	must(start(t, c, o).Close())
	must(os.CopyFS(restored, os.DirFS(path)))
	if s.extras {
		must(os.Symlink(top, top+"/alias"))
		c.AuditLog, c.ScratchDir = top+"/alias/data/audit.log", top+"/alias/data/plain"
	}
	if s.linked {
		for _, link := range []string{path, restored} {
			target := filepath.Join(t.TempDir(), "target")
			must(errors.Join(os.Rename(link, target), os.Symlink(target, link)))
		}
	}
	want := describeTree(t, restored)

	m := start(t, c, o)
	client, ledger := testClient(t, m.ClientEndpoints()[0]), servertest.NewLedger(seed.Rand(t).Uint64(), 4, 25)
	must(ledger.Step(within(t), client))
	synctest.Wait() // a deletion fails if files appear meanwhile
	must(s.move(path, aside))
	if s.deleted {
		must(os.RemoveAll(aside))
	}
	must(s.move(restored, path))

	// Virtual time lets all of this happen before the next check. Requests fail if the member's files are gone.
	if snapshot, err := client.Snapshot(within(t)); err == nil {
		_, _ = io.Copy(io.Discard, snapshot)
		_ = snapshot.Close()
	}
	var err error
	for i := 0; i < 8 && err == nil; i++ {
		_, err = client.Put(within(t), "filler", strings.Repeat("x", 20<<10)) // for new segments and tables
		err = errors.Join(err, ledger.Step(within(t), client))
	}
	if !s.deleted {
		must(err)
	}
	awaitStop(t, m)
	if err := m.Close(); !s.deleted && !strings.Contains(fmt.Sprint(err), "moved or unmounted") {
		t.Errorf("the member ends with %v", err)
	}
	if got := describeTree(t, path); got != want {
		t.Errorf("the new directory had\n%s\nand now has\n%s", want, got)
	}
	if s.extras && describeTree(t, aside+"/plain") != "" {
		t.Error("temporary files are left in the old directory")
	}
	if !s.deleted {
		must(errors.Join(s.move(path, restored), s.move(aside, path)))
		must(ledger.Verify(within(t), testClient(t, start(t, c, o).ClientEndpoints()[0])))
	}
}

// TestMoveDuringStart: a member notices the move of its directory although its start still waits for the others.
func TestMoveDuringStart(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c, top := membertest.NewCluster(t, 2), t.TempDir()
		m := c.Members[0]
		m.FS, m.Config.DataDir = vfs.Default, top+"/data"
		c.Start(c.Members...)
		c.Members[1].Stop()
		m.Stop()
		m.Launch()
		time.Sleep(2 * time.Second)
		fatalOnError(t)(os.Rename(top+"/data", top+"/aside"))
		if err := m.Await(); !strings.Contains(fmt.Sprint(err), "moved or unmounted") {
			t.Errorf("the start ends with %v", err)
		}
	})
}

// TestSwapDuringRepair: a snapshot in transit, the new store and the marker files all go to the locked directory.
func TestSwapDuringRepair(t *testing.T) { membertest.Virtual(t, testSwapDuringRepair) }

func testSwapDuringRepair(t *testing.T) {
	must, top := fatalOnError(t), t.TempDir()
	c, key := membertest.NewCluster(t, 3), crypttest.KeyFile(t)
	for _, m := range c.Members {
		m.FS, m.Config.DataDir, m.Config.EncryptionKey = vfs.Default, filepath.Join(top, m.Name), []string{key}
	}
	c.Start(c.Members...)
	c.Put(c.Client(c.Members...), "greeting", "hello")
	m := c.Others(c.Leader())[0]
	path, aside := m.Config.DataDir, top+"/aside"
	m.Stop()
	dir, err := datadir.Open(m.FS, path, datadir.Options{Keys: datadir.KeyOptions{Ring: crypttest.Keyring(t, key)}})
	must(err)
	must(errors.Join(dir.SetQuarantine("a test", false), dir.Close()))
	must(os.CopyFS(top+"/restored", os.DirFS(path)))
	c.Start(m)
	c.Leader() // takes a heartbeat or two, so the next check is almost a second away
	must(errors.Join(os.Rename(path, aside), os.Rename(top+"/restored", path)))
	want := describeTree(t, path)

	must(repairCall(within(t), c.Client(m)))
	awaitStop(t, m.Member)
	m.End()
	if got := describeTree(t, path); got != want {
		t.Errorf("the new directory had\n%s\nand now has\n%s", want, got)
	}
	if !strings.Contains(describeTree(t, aside), "store-2") {
		t.Error("the repair has made no new store")
	}
	m.Config.DataDir = aside
	c.Start(m)
	c.MustRead(c.Client(m), "greeting", "hello")
}

func awaitStop(t *testing.T, m *daemon.Member) {
	t.Helper()
	select {
	case <-m.Done():
	case <-time.After(waitTimeout):
		t.Fatal("the member still runs")
	}
}

// moveContents does what "mv from/* to/" does.
func moveContents(from, to string) error {
	entries, err := os.ReadDir(from)
	err = errors.Join(err, os.MkdirAll(to, 0o700))
	for _, e := range entries {
		err = errors.Join(err, os.Rename(filepath.Join(from, e.Name()), filepath.Join(to, e.Name())))
	}
	return err
}

// describeTree returns the name, mode and checksum of everything below dir.
func describeTree(t *testing.T, dir string) string {
	var lines strings.Builder
	fatalOnError(t)(fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		content, _ := os.ReadFile(filepath.Join(dir, name)) // a directory has none
		fmt.Fprintf(&lines, "%s %v %.8x\n", name, info.Mode(), sha256.Sum256(content))
		return nil
	}))
	return lines.String()
}

// fatalOnError returns a function that ends the test if it gets an error.
func fatalOnError(t *testing.T) func(error) {
	return func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
}
