package admin

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/storage/wal/waltest"
	"holdfast/internal/testkit/membertest"
	"holdfast/internal/testkit/servertest"
)

// Whatever happens to one backup, a restore gives what the ledger has or fails, and verify fails. The exception is the removal of the
// newest file: the directory is then as it was before that backup.
func TestBackupDamage(t *testing.T) {
	if testing.Short() {
		t.Skip("it restores more than a hundred times")
	}
	random, dir := rand.New(rand.NewPCG(1, 33)), t.TempDir()
	backups := filepath.Join(dir, "backups")
	endpoint := "--endpoints=" + membertest.StartOnDisk(t, membertest.Settings()).ClientEndpoints()[0]
	run := func(args ...string) error {
		_, _, err := (&tool{fs: waltest.HeadersOnly(vfs.Default)}).execute(args...)
		return err
	}
	keys, ledger := map[string]string{}, map[string]string{} // flags and their keys
	for i := range 5 {
		key, value := fmt.Sprint("k", random.IntN(3)), fmt.Sprintf("%x", random.Uint64())
		keys[key] = value
		check(t, run("put", key, value, endpoint))
		check(t, run("backup", backups, endpoint, fmt.Sprint("--full=", i%3 == 0)))
		text := ""
		for _, key := range slices.Sorted(maps.Keys(keys)) {
			text += key + "\n" + keys[key] + "\n"
		}
		ledger["--at="+time.Now().Format(time.RFC3339Nano)], ledger[""] = text, text
		if i%2 == 0 {
			ledger[fmt.Sprint("--to-revision=", i+2)] = text
		}
	}
	restoreAll := func(what string) (failed int) {
		for flag, want := range ledger {
			target := filepath.Join(dir, "new")
			if run(append([]string{"restore", backups, "--data-dir=" + target}, strings.Fields(flag)...)...) != nil {
				failed++
			} else if got := restored(t, vfs.Default, target).keys; got != want {
				t.Errorf("%s: restore %s gives %q, want %q", what, flag, got, want)
			}
			check(t, os.RemoveAll(target))
		}
		return failed
	}
	if failed, err := restoreAll("whole"), run("backup", "verify", backups); failed > 0 || err != nil {
		t.Fatalf("whole: %d restores fail, and verify says %v", failed, err)
	}
	files, err := filepath.Glob(filepath.Join(backups, "*.backup"))
	check(t, err)
	for i, name := range files {
		whole, err := os.ReadFile(name)
		check(t, err)
		for _, damage := range damages {
			at := random.IntN(len(whole))
			what := fmt.Sprintf("%s %s (byte %d of %d)", filepath.Base(name), damage.name, at, len(whole))
			switch content := damage.do(whole, at); {
			case content != nil:
				check(t, os.WriteFile(name, content, 0o600))
			case i == len(files)-1:
				continue
			default:
				check(t, os.Remove(name))
			}
			if failed := restoreAll(what); run("backup", "verify", backups) == nil || failed == 0 {
				t.Errorf("%s: %d restores fail, and verify says %v", what, failed, run("backup", "verify", backups))
			}
			check(t, os.WriteFile(name, whole, 0o600))
		}
	}
	if run("backup", "verify", t.TempDir()) == nil {
		t.Error("verify succeeds without a backup")
	}
}

// With --wal-dir, restore puts the log there, and the commands for the other members have the flag.
func TestRestoreWithWALDir(t *testing.T) {
	dir := t.TempDir()
	backups, data, logs := filepath.Join(dir, "backups"), filepath.Join(dir, "data"), filepath.Join(dir, "logs")
	endpoint := "--endpoints=" + membertest.StartOnDisk(t, membertest.Settings()).ClientEndpoints()[0]
	for _, args := range [][]string{{"put", "k", "v", endpoint}, {"backup", backups, endpoint}} {
		_, _, err := (&tool{}).execute(args...)
		check(t, err)
	}
	_, stderr, err := (&tool{}).execute("restore", backups, "--data-dir="+data, "--wal-dir="+logs,
		"--initial-cluster=default=http://localhost:2380,other=http://"+servertest.FreeAddress(t))
	check(t, err)
	if found, _ := filepath.Glob(filepath.Join(logs, "*", "log", "*.log")); len(found) == 0 || !strings.Contains(stderr, "--wal-dir="+logs) {
		t.Errorf("the log's files in --wal-dir are %q, and the output is:\n%s", found, stderr)
	}
	if got := restored(t, vfs.Default, data).keys; got != "k\nv\n" {
		t.Errorf("the keys are %q", got)
	}
}
