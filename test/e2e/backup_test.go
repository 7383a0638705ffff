package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/feature/recovery/backup"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/crypt"
	"holdfast/internal/lib/crypt/crypttest"
	"holdfast/internal/testkit/servertest"
)

// backedUp is a server with a directory for its backups.
type backedUp struct {
	t      *testing.T
	server *servertest.Server
	client *clientv3.Client
	dir    string
}

// run runs the binary, and checks its exit code and a part of its output.
func (b *backedUp) run(code int, words string, args ...string) {
	b.t.Helper()
	r := servertest.Run(b.t, "", args...)
	if r.Code != code || !strings.Contains(r.Stdout+r.Stderr, words) {
		b.t.Fatalf("%v exits with %d and says\n%s%s\nwant %d and %q", args, r.Code, r.Stdout, r.Stderr, code, words)
	}
}

func (b *backedUp) save(words string, more ...string) {
	b.t.Helper()
	b.run(0, words, append([]string{"backup", b.dir, "--endpoints", b.server.Endpoint(), "--user=root:secret"}, more...)...)
}

// file returns the path of the backup whose name has an ending. The first digits of a name come from the clock.
func (b *backedUp) file(ending string) string {
	b.t.Helper()
	found, err := filepath.Glob(filepath.Join(b.dir, "*"+ending))
	if err != nil || len(found) != 1 {
		b.t.Fatalf("the files that end in %s are %q: %v", ending, found, err)
	}
	return found[0]
}

// last returns the revision of the last backup.
func (b *backedUp) last() int64 {
	b.t.Helper()
	var files []struct{ Revision int64 }
	if err := json.Unmarshal([]byte(servertest.Run(b.t, "", "backup", "list", b.dir, "--write-out=json").Stdout), &files); err != nil || len(files) == 0 {
		b.t.Fatalf("the list of backups: %v", err)
	}
	return files[len(files)-1].Revision
}

// everything returns all keys at a revision with their metadata as text.
func everything(t *testing.T, client *clientv3.Client, revision int64) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	r, err := client.Get(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(revision))
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	for _, kv := range r.Kvs {
		fmt.Fprintln(&out, kv)
	}
	return out.String()
}

func connectAs(t *testing.T, endpoint, user, password string) *clientv3.Client {
	t.Helper()
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, DialTimeout: 20 * time.Second, Username: user, Password: password})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// TestBackup backs up a cluster with users during writes and compactions. The restored cluster must
// answer the same users in the same way as the source at that revision. A backup that is killed, or
// that is refused because another one is running, must leave no files.
func TestBackup(t *testing.T) {
	t.Parallel()
	b := &backedUp{t: t, server: servertest.Start(t, "--bcrypt-cost=4"), dir: filepath.Join(t.TempDir(), "backups")}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	open := connectAs(t, b.server.Endpoint(), "", "")
	_, err := open.UserAdd(ctx, "root", "secret")
	_, err1 := open.UserGrantRole(ctx, "root", "root")
	_, err2 := open.RoleAdd(ctx, "reader")
	_, err3 := open.RoleGrantPermission(ctx, "reader", "k", "l", clientv3.PermissionType(clientv3.PermRead))
	_, err4 := open.UserAdd(ctx, "alice", "hers")
	_, err5 := open.UserGrantRole(ctx, "alice", "reader")
	_, err6 := open.AuthEnable(ctx)
	if err := errors.Join(err, err1, err2, err3, err4, err5, err6); err != nil {
		t.Fatal(err)
	}
	b.client = connectAs(t, b.server.Endpoint(), "root", "secret")
	lease, err := b.client.Grant(ctx, 5000)
	if err != nil {
		t.Fatal(err)
	}

	var stop atomic.Bool
	written := make(chan error, 1)
	go func() {
		value := strings.Repeat("v", 3000)
		for i := 0; !stop.Load(); i++ {
			key := fmt.Sprintf("k%03d", i%500)
			var err error
			switch {
			case i%7 == 3:
				_, err = b.client.Delete(ctx, key)
			case i%11 == 5:
				_, err = b.client.Put(ctx, key, value, clientv3.WithLease(lease.ID))
			default:
				_, err = b.client.Put(ctx, key, fmt.Sprint(value, i))
			}
			if err != nil {
				written <- err
				return
			}
		}
		written <- nil
	}()
	b.save("000001-full.backup")
	for i := range 3 {
		if _, err := b.client.Compact(ctx, b.last()+1, clientv3.WithCompactPhysical()); err != nil {
			t.Fatal(err) // there has been a write since the last backup
		}
		b.save(fmt.Sprintf("%06d-changes.backup", i+2))
	}
	b.killed()
	stop.Store(true)
	if err := <-written; err != nil {
		t.Fatal(err)
	}
	other, err := backup.Open(vfs.Default, b.dir)
	if err != nil {
		t.Fatal(err)
	}
	b.run(6, "another backup is being written", "backup", b.dir, "--endpoints", b.server.Endpoint(), "--user=root:secret")
	if err := other.Close(); err != nil {
		t.Fatal(err)
	}
	b.run(1, "permission denied", "backup", b.dir, "--endpoints", b.server.Endpoint(), "--user=alice:hers")
	b.save("-changes.backup")
	b.run(0, "ok", "backup", "verify", b.dir)
	revision := b.last()
	want := everything(t, b.client, revision)

	data := filepath.Join(t.TempDir(), "restored")
	b.run(0, "1 lease, 2 users and 1 role.", "restore", b.dir, "--data-dir", data, "--bump-revision=0", "--mark-compacted=false")
	restored := servertest.StartIn(t, data, "--bcrypt-cost=4")
	root := connectAs(t, restored.Endpoint(), "root", "secret")
	if got := everything(t, root, revision); got != want || len(got) < 1000 {
		t.Errorf("%d bytes came back of %d", len(got), len(want))
	}
	keys, err := b.client.TimeToLive(ctx, lease.ID, clientv3.WithAttachedKeys())
	back, err1 := root.TimeToLive(ctx, lease.ID, clientv3.WithAttachedKeys())
	if err != nil || err1 != nil || !bytes.Equal(bytes.Join(keys.Keys, nil), bytes.Join(back.Keys, nil)) || back.TTL < 4000 {
		t.Errorf("the lease came back with %d keys of %d, %v, %v", len(back.Keys), len(keys.Keys), err, err1)
	}
	alice := connectAs(t, restored.Endpoint(), "alice", "hers")
	if _, err := alice.Get(ctx, "k001"); err != nil {
		t.Errorf("alice reads: %v", err)
	}
	if _, err := alice.Put(ctx, "k001", "x"); err == nil {
		t.Error("alice writes")
	}
	// The restored cluster has another id, although its name and revision are the same. So its
	// first backup is a full one.
	b.run(0, "It is a full file because the cluster does not know the last backup", "backup", b.dir, "--endpoints", restored.Endpoint(), "--user=root:secret", "--keep=1")
	if chains, err := backup.List(vfs.Default, b.dir); err != nil || len(chains) < 2 { // those from before the restore stay
		t.Errorf("--keep=1 leaves %v, %v", chains, err)
	}
}

// killed kills a backup while it writes its file.
func (b *backedUp) killed() {
	b.t.Helper()
	before, err := filepath.Glob(filepath.Join(b.dir, "*.backup"))
	if err != nil {
		b.t.Fatal(err)
	}
	for range 20 {
		cmd := exec.Command(servertest.Binary(b.t), "backup", b.dir, "--full", "--endpoints", b.server.Endpoint(), "--user=root:secret")
		if err := cmd.Start(); err != nil {
			b.t.Fatal(err)
		}
		ended := make(chan error, 1)
		go func() { ended <- cmd.Wait() }()
		for {
			if parts, _ := filepath.Glob(filepath.Join(b.dir, "*.part")); len(parts) > 0 {
				_ = cmd.Process.Kill()
				<-ended
				break
			}
			select {
			case err := <-ended:
				if err != nil {
					b.t.Fatalf("a backup fails: %v", err)
				}
				ended <- nil
			default:
				continue
			}
			break
		}
		parts, _ := filepath.Glob(filepath.Join(b.dir, "*.part"))
		if len(parts) == 0 {
			continue // it finished too early
		}
		after, _ := filepath.Glob(filepath.Join(b.dir, "*.backup"))
		if len(after) < len(before) {
			b.t.Fatalf("there were %v and are %v", before, after)
		}
		b.run(0, "ok", "backup", "verify", b.dir)
		b.save("Saved")
		if parts, _ := filepath.Glob(filepath.Join(b.dir, "*.part")); len(parts) > 0 {
			b.t.Errorf("the next run has left %v", parts)
		}
		return
	}
	b.t.Error("no run could be killed while it wrote")
}

// A URL or a pipe is never taken for the name of a folder, and a place without an archive is no success.
func TestPlacesIntegration(t *testing.T) {
	t.Parallel()
	dir, nobody := t.TempDir(), "--endpoints="+servertest.FreeAddress(t)
	for _, place := range []string{"s3://bucket/prefix", "s3:/bucket/prefix", "ann@nas:/backups", "-"} {
		for _, args := range [][]string{
			{"backup", place, nobody}, {"backup", "list", place}, {"backup", "verify", place},
			{"restore", dir, "--data-dir=" + place}, {"follow", "keep-etcd", "--file=" + place, nobody},
		} {
			cmd := exec.Command(servertest.Binary(t), args...)
			cmd.Dir = dir
			if out, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != 128 || !strings.Contains(string(out), "--archive") {
				t.Errorf("%v exits with %d: %s", args, cmd.ProcessState.ExitCode(), out)
			}
		}
	}
	if made, err := os.ReadDir(dir); err != nil || len(made) > 0 {
		t.Errorf("the commands have made %v, %v", made, err)
	}
	mustPrint(t, servertest.Run(t, "", "archive", dir), 1, "nothing can be restored")
}

// A member without a quorum gives its data, but not in place of a newer snapshot.
func TestStaleSnapshotIntegration(t *testing.T) {
	t.Parallel()
	members := servertest.StartCluster(t, servertest.Members(t, 2))
	file := filepath.Join(t.TempDir(), "nightly.db")
	save := []string{"snapshot", "save", file, "--endpoints=" + members[0].Endpoint()}
	mustPrint(t, servertest.Run(t, "", save...), 0)
	before, err := os.Stat(file)
	if err != nil {
		t.Fatal(err)
	}
	members[1].Kill()
	mustPrint(t, servertest.Run(t, "", save...), 1, "may lack acknowledged writes", file+".stale")
	if after, err := os.Stat(file); err != nil || !os.SameFile(before, after) {
		t.Errorf("the earlier snapshot was replaced: %v", err)
	}
	mustPrint(t, servertest.Run(t, "", "snapshot", "status", file+".stale"), 0)
}

// TestBackupRefusals checks that the exit codes distinguish an unwritable directory from an
// unreachable member.
func TestBackupRefusals(t *testing.T) {
	t.Parallel()
	b := &backedUp{t: t, dir: t.TempDir()}
	nobody := "--endpoints=" + servertest.FreeAddress(t)
	b.run(2, "No answer from", "backup", b.dir, nobody, "--command-timeout=300ms")
	b.run(128, "needs one directory", "backup")
	b.run(1, "there is no backup that could be restored", "restore", b.dir, "--data-dir", filepath.Join(b.dir, "new"))
	file := filepath.Join(b.dir, "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	b.run(1, "make the directory for backups", "backup", file, nobody)
}

// TestRestoredIdentityIntegration checks that a restored cluster has a new id, so that members of the old one
// do not accept it. Restores of one backup have the same id only if they begin at the same revision, which by default
// they do not.
func TestRestoredIdentityIntegration(t *testing.T) {
	t.Parallel()
	b := &backedUp{t: t, server: servertest.Start(t), dir: filepath.Join(t.TempDir(), "backups")}
	b.save("000001-full.backup")
	made := regexp.MustCompile(`of cluster ([0-9a-f]+)`)
	old := made.FindStringSubmatch(b.server.Output())
	var restored []string
	for _, flags := range [][]string{{"--bump-revision=1000"}, {"--bump-revision=1000"}, nil, nil} {
		r := servertest.Run(t, "", append([]string{"restore", b.dir, "--data-dir", t.TempDir()}, flags...)...)
		id := made.FindStringSubmatch(r.Stderr)
		if r.Code != 0 || len(id) != 2 {
			t.Fatalf("exit %d: %s", r.Code, r.Stderr)
		}
		restored = append(restored, id[1])
	}
	if len(old) != 2 || slices.Contains(restored, old[1]) || restored[0] != restored[1] || restored[2] == restored[3] {
		t.Errorf("the cluster was %v, and those restored of it are %v", old, restored)
	}
}

// --keep must not remove the only intact backups. Nor may it remove one whose header is damaged.
func TestBackupBesideDamagedFiles(t *testing.T) {
	t.Parallel()
	b := &backedUp{t: t, server: servertest.Start(t), dir: t.TempDir()}
	damage := func(name string, offset int) {
		path := b.file(name)
		content, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		content[offset] ^= 0xff
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const inHeader, inFirstBlock = 20, 200
	b.save("000001-full.backup")
	b.save("000002-full.backup", "--full")
	b.save("000003-changes.backup")
	damage("000002-full.backup", inFirstBlock)
	b.save("000002-full.backup is damaged", "--keep=2")
	b.file("000001-full.backup") // the damaged chain does not count
	b.save("Removed "+filepath.Base(b.file("000001-full.backup"))+", ", "--keep=1", "--full")

	b.save("000006-full.backup", "--full")
	damage("000005-full.backup", inHeader)
	b.run(1, "unknown", "backup", "list", b.dir)
	restored := filepath.Join(t.TempDir(), "restored")
	b.run(1, "nothing tells the age and the timeline of", "restore", b.dir, "--data-dir", restored)
	b.save("makes you choose", "--keep=1")
	if err := os.Remove(b.file("000005-full.backup")); err != nil {
		t.Fatal(err)
	}
	b.run(0, "", "restore", b.dir, "--data-dir", restored)
}

// Two clusters with one id take turns in a directory. --keep removes only a cluster's own backups, also when the cluster
// has forgotten their marks, and names those that it has replaced.
func TestBackupsOfTwoClustersIntegration(t *testing.T) {
	t.Parallel()
	b := &backedUp{t: t, server: servertest.Start(t), dir: filepath.Join(t.TempDir(), "the backups")}
	b.save("000001-full.backup")
	var twins [2]*servertest.Server
	for i := range twins {
		data := filepath.Join(t.TempDir(), "restored")
		b.run(0, "", "restore", b.dir, "--data-dir", data)
		twins[i] = servertest.StartIn(t, data)
	}
	for _, b.server = range twins {
		b.save("--keep leaves the backups from before a restore", "--keep=1")
	}
	cluster := holdfastpb.NewClusterClient(client(t, b.server.Endpoint()).ActiveConnection())
	for range 1024 {
		beginBackup(t, cluster)
	}
	b.save("Removed "+filepath.Base(b.file("000003-full.backup"))+".\n", "--keep=1")
	b.run(0, "several timelines", "backup", "list", b.dir)
	b.run(1, "several timelines", "backup", "verify", b.dir)
	b.run(1, "several timelines", "restore", b.dir, "--data-dir", filepath.Join(t.TempDir(), "restored"))
	warning := servertest.Run(t, "", "backup", b.dir, "--keep=1", "--endpoints", b.server.Endpoint()).Stderr
	_, left, _ := strings.Cut(warning, "or a recovery: ")
	if out, err := exec.Command("sh", "-c", "rm -- "+left[:strings.Index(left, "\n")]).CombinedOutput(); err != nil {
		t.Fatalf("%s: %s, %v", warning, out, err)
	}
	if chains, err := backup.List(vfs.Default, b.dir); err != nil || len(chains) != 2 || len(chains[1].Usable()) != 2 {
		t.Errorf("the directory has %v, %v", chains, err)
	}
}

// beginBackup receives a backup, and stores nothing. It asks as the command of 0.9.0 does.
func beginBackup(t *testing.T, cluster holdfastpb.ClusterClient) {
	stream, err := cluster.Backup(within(t), &holdfastpb.BackupRequest{Confirms: true})
	for err == nil {
		_, err = stream.Recv()
	}
	if !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
}

// Only a stored backup is the last one. A plain one of an encrypted cluster needs a flag.
func TestLastBackupIntegration(t *testing.T) {
	t.Parallel()
	key := "--encryption-key=" + crypttest.KeyFile(t, crypt.NewMasterKey())
	b := &backedUp{t: t, server: servertest.Start(t, key), dir: t.TempDir()}
	c, endpoint := client(t, b.server.Endpoint()), "--endpoints="+b.server.Endpoint()
	last := func(want string) {
		t.Helper()
		if r := servertest.Run(t, "", "status", endpoint); !regexp.MustCompile("Last backup.*" + want).MatchString(r.Stdout) {
			t.Errorf("want %q: %+v", want, r)
		}
		if _, err := c.Put(within(t), "k", "v"); err != nil {
			t.Fatal(err)
		}
	}
	fail := func() {
		if out, err := exec.Command("sh", "-c", `ulimit -f 0; exec "$@"`, "sh", servertest.Binary(t), "backup", b.dir, endpoint, key).CombinedOutput(); err == nil {
			t.Fatalf("a backup without space: %s", out)
		}
	}
	fail()
	last("none")
	b.run(1, "Nothing was written", "backup", b.dir, endpoint)
	b.save("000001-full.backup", "--allow-unencrypted")
	last("ago.*revision 2")
	fail()
	last("ago.*revision 2")
	for _, flag := range []string{"--allow-unencrypted", key} {
		if r := servertest.Run(t, "", "backup", b.dir, endpoint, flag); r.Code != 0 || r.Stderr != "" {
			t.Errorf("%s: %+v", flag, r)
		}
	}
}

// This build backs up the members of the release in HOLDFAST_RELEASED, which refuse fields that they do not know.
func TestBackupOfReleaseIntegration(t *testing.T) {
	t.Parallel()
	if os.Getenv("HOLDFAST_RELEASED") == "" {
		t.Skip("it needs the binary of a release; make upgrade runs it")
	}
	u := newUpgradable(t)
	b := &backedUp{t: t, server: u.members[0], dir: t.TempDir()}
	b.save("000001-full.backup")
	b.save("000002-changes.backup")
	u.change(0, true)
	b.server = u.members[0]
	b.save("000002-changes.backup, "+filepath.Base(b.file("000001-full.backup")), "--full", "--keep=1")
}
