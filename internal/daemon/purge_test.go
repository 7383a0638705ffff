package daemon_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/testkit/membertest"
	"holdfast/internal/testkit/seed"
	"holdfast/internal/testkit/servertest"
)

// secrets is a store in which secrets were deleted and compacted, and what must stay of it.
type secrets struct {
	random *rand.Rand
	gone   []string
	stay   map[string]string
}

func (s *secrets) text() string {
	return fmt.Sprintf("%016x%016x%016x", s.random.Uint64(), s.random.Uint64(), s.random.Uint64())
}

func (s *secrets) secret() string {
	s.gone = append(s.gone, s.text())
	return s.gone[len(s.gone)-1]
}

const commonText = `{"kind":"Secret","apiVersion":"v1","type":"kubernetes.io/dockerconfigjson","metadata":{"name":"pull"},"password":"`

// leaveSecrets writes secrets to each place that keeps values: rows, a dictionary, the samples for
// the next dictionary, history that is kept for a backup, and segments of the log that are reused.
func leaveSecrets(t *testing.T, c *clientv3.Client, seed uint64) *secrets {
	t.Helper()
	s := &secrets{random: rand.New(rand.NewPCG(seed, 0)), stay: map[string]string{}}
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	backupOf(t, c)
	shared, sampled := s.secret(), s.secret()
	for i := range 3 {
		must(c.Put(within(t), fmt.Sprint("/registry/secrets/gone", i), commonText+shared))
		must(c.Put(within(t), fmt.Sprint("/registry/few/gone", i), commonText+sampled))
	}
	for i := range 40 {
		key, value := fmt.Sprint("/registry/secrets/stays", i), commonText+s.text()
		s.stay[key] = value
		must(c.Put(within(t), key, value))
	}
	for range 20 {
		must(c.Put(within(t), "replaced", s.secret()+strings.Repeat(".", 10_000)))
	}
	s.stay["replaced"] = "harmless"
	must(c.Put(within(t), "replaced", "harmless"))
	// A delete of all keys from one on may follow a put in the same transaction.
	must(c.Txn(within(t)).Then(clientv3.OpPut("~twice", s.secret()), clientv3.OpDelete("~", clientv3.WithFromKey())).Commit())
	must(c.Delete(within(t), "/registry/few/gone", clientv3.WithPrefix()))
	r, err := c.Delete(within(t), "/registry/secrets/gone", clientv3.WithPrefix())
	must(r, err)
	must(c.Compact(within(t), r.Header.Revision))
	return s
}

// backupOf returns the chunks of a full backup.
func backupOf(t *testing.T, c *clientv3.Client) (chunks []byte) {
	t.Helper()
	stream, err := holdfastpb.NewClusterClient(c.ActiveConnection()).Backup(within(t), &holdfastpb.BackupRequest{})
	for err == nil {
		var r *holdfastpb.BackupResponse
		r, err = stream.Recv()
		chunks = append(chunks, r.GetChunk()...)
	}
	if !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	return chunks
}

// holders returns the names of the files that have a secret. A part is enough, because compression
// may cut a text.
func (s *secrets) holders(files map[string][]byte) (names []string) {
	for name, content := range files {
		if slices.ContainsFunc(s.gone, func(secret string) bool {
			return bytes.Contains(content, []byte(secret[4:20])) || bytes.Contains(content, []byte(secret[28:44]))
		}) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// mustBeGone checks the files of a member and a new backup. It writes first, so that a dictionary is
// made from the samples that the member still has.
func (s *secrets) mustBeGone(t *testing.T, c *clientv3.Client, files map[string][]byte) {
	t.Helper()
	for i := range 16 {
		if _, err := c.Put(within(t), fmt.Sprint("/registry/few/later", i), commonText+s.text()); err != nil {
			t.Fatal(err)
		}
	}
	files["a new backup"] = backupOf(t, c)
	if names := s.holders(files); len(names) > 0 {
		t.Errorf("secrets are in %v", names)
	}
	s.mustStay(t, c)
}

func (s *secrets) mustStay(t *testing.T, c *clientv3.Client) {
	t.Helper()
	r, err := c.Get(within(t), "", clientv3.WithPrefix())
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for _, kv := range r.Kvs {
		if want, ok := s.stay[string(kv.Key)]; ok && want == string(kv.Value) {
			found++
		} else if ok || bytes.Contains(kv.Key, []byte("gone")) {
			t.Errorf("%s is %q", kv.Key, kv.Value)
		}
	}
	if found != len(s.stay) {
		t.Errorf("%d of %d keys are left", found, len(s.stay))
	}
}

// filesOf returns what a power cut or a kill would leave of a data directory.
func filesOf(t *testing.T, fs vfs.FS) map[string][]byte {
	t.Helper()
	files, durable := map[string][]byte{}, map[string][]byte{}
	collect(t, fs.(*vfs.MemFS).CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(0, 0))}), "data", files)
	collect(t, fs.(*vfs.MemFS).CrashClone(vfs.CrashCloneCfg{}), "data", durable)
	for name, content := range durable {
		files[name+" after a power cut"] = content
	}
	return files
}

func purge(ctx context.Context, c *clientv3.Client) (*holdfastpb.PurgeResponse, error) {
	return holdfastpb.NewClusterClient(c.ActiveConnection()).Purge(ctx, &holdfastpb.PurgeRequest{})
}

// TestPurgeClusterIntegration purges three members while clients write.
func TestPurgeClusterIntegration(t *testing.T) {
	t.Parallel()
	c := membertest.NewCluster(t, 3)
	c.Start(c.Members...)
	leader := c.Leader(c.Members...)
	c.Put(c.Client(leader), "first", "x")
	seed := seed.Of(t)
	s := leaveSecrets(t, c.Client(leader), seed)
	if code, out := command(c.Members, "defrag"); code != 0 || len(s.holders(filesOf(t, leader.FS))) == 0 {
		t.Fatalf("the test has left no secret, or a plain defrag has failed: %s", out)
	}
	if len(s.holders(map[string][]byte{"": backupOf(t, c.Client(leader))})) > 0 {
		t.Error("a full backup has a deleted secret, although nothing can read it")
	}

	ledger := servertest.NewLedger(seed, 1, 10)
	ctx, stop := context.WithCancel(t.Context())
	var load sync.WaitGroup
	load.Go(func() {
		ledger.Run(ctx, connectTo(t, "http://"+leader.ClientAddress), func() bool { return true }, func(err error) { t.Error(err) })
	})
	code, first := command(c.Others(leader)[:1], "defrag", "--purge")
	codeAll, whole := command(c.Members[:1], "defrag", "--purge", "--cluster")
	stop()
	load.Wait()
	if code != 0 || strings.Count(first, "which this command has not purged") != 2 || !strings.Contains(first, "the backups that were made before now") {
		t.Errorf("a purge of one member ends with %d:\n%s", code, first)
	}
	if codeAll != 0 || strings.Count(whole, ": purged what was compacted") != 3 || strings.Contains(whole, "not purged") {
		t.Errorf("a purge of all members ends with %d:\n%s", codeAll, whole)
	}
	for _, m := range c.Members {
		s.mustBeGone(t, c.Client(m), filesOf(t, m.FS))
		if err := ledger.Verify(within(t), c.Client(m)); err != nil {
			t.Errorf("%s: %v", m.Name, err)
		}
	}

	// A member that is down is named. Without a majority, nothing is called purged.
	c.Others(leader)[0].Stop()
	if code, out := command(c.Members, "defrag", "--purge", "--command-timeout=1s", "--dial-timeout=1s"); code == 0 || !strings.Contains(out, "was not purged") {
		t.Errorf("with a member that is down, the purge ends with %d:\n%s", code, out)
	}
	c.Others(leader)[1].Stop()
	if code, out := command([]*membertest.Member{leader}, "defrag", "--purge", "--wait=1s"); code == 0 || strings.Contains(out, ": purged") {
		t.Errorf("without a majority, the purge ends with %d:\n%s", code, out)
	}
}

// TestPurgeReachesEveryMember checks that --cluster fails unless it has reached every member, and that it purges
// a learner, which refuses logins.
func TestPurgeReachesEveryMember(t *testing.T) {
	t.Parallel()
	c := membertest.NewCluster(t, 1)
	voter := c.Members[0]
	c.Start(voter)
	learner, client := c.Add("m2"), c.Client(voter)
	c.Eventually("add a learner", func(ctx context.Context) error {
		_, err := client.MemberAddAsLearner(ctx, []string{"http://" + learner.PeerAddress})
		return err
	})
	run := func(args ...string) (int, string) {
		return command([]*membertest.Member{voter}, append(args, "--command-timeout=1m", "--dial-timeout=1m")...)
	}
	// join starts the learner, and waits until the voter lists it with the client URL of a member.
	join := func(advertised *membertest.Member) {
		url := "http://" + advertised.ClientAddress
		c.Configure(learner, "--initial-cluster-state=existing", "--initial-cluster=m1=http://"+voter.PeerAddress+",m2=http://"+learner.PeerAddress, "--advertise-client-urls="+url)
		c.Start(learner)
		c.Eventually("the learner is listed", func(ctx context.Context) error {
			r, err := client.MemberList(ctx)
			for i := 0; err == nil && i < len(r.Members); i++ {
				if m := r.Members[i]; m.IsLearner && !slices.Equal(m.ClientURLs, []string{url}) {
					err = fmt.Errorf("it advertises %v", m.ClientURLs)
				}
			}
			return err
		})
	}
	join(voter)
	if code, out := run("defrag", "--purge", "--cluster"); code != 1 || strings.Count(out, ": purged") != 1 || !strings.Contains(out, `("m2") was not purged`) {
		t.Errorf("with two members that advertise one URL, the purge ends with %d:\n%s", code, out)
	}
	learner.Stop()
	join(learner)
	for _, args := range [][]string{{"user", "add", "root:secret"}, {"user", "grant-role", "root", "root"}, {"auth", "enable"}} {
		if code, out := run(args...); code != 0 {
			t.Fatalf("%v: %s", args, out)
		}
	}
	if code, out := run("defrag", "--purge", "--cluster", "--user=root:secret"); code != 0 || strings.Count(out, ": purged") != 2 {
		t.Errorf("with a learner and passwords, the purge ends with %d:\n%s", code, out)
	}
}

// TestPurgePowerCut cuts the power before every sync of a purge. The member then has all its data,
// and a second purge removes the secrets.
func TestPurgePowerCut(t *testing.T) { membertest.Virtual(t, testPurgePowerCut) }

func testPurgePowerCut(t *testing.T) {
	seed := seed.Rand(t).Uint64()
	disk := vfs.NewCrashableMem()
	var disks []*vfs.MemFS
	cutter := &cuts{disk: disk, every: 1, rng: rand.New(rand.NewPCG(seed, 1)), taken: func(c cut) { disks = append(disks, c.disk) }}
	if testing.Short() {
		cutter.every = 4
	}
	cutter.ledger.Store(servertest.NewLedger(seed, 1, 1))
	cutter.over.Store(true)
	m := start(t, settings(), inMemory(errorfs.Wrap(disk, cutter)))
	c := testClient(t, m.ClientEndpoints()[0])
	s := leaveSecrets(t, c, seed)
	cutter.over.Store(false)
	_, err := purge(within(t), c)
	cutter.over.Store(true)
	s.mustBeGone(t, c, filesOf(t, disk))
	if err := errors.Join(err, m.Close()); err != nil || len(disks) < 3 {
		t.Fatalf("%d power cuts; %v", len(disks), err)
	}
	for i, disk := range disks {
		m := start(t, settings(), inMemory(disk))
		c := testClient(t, m.ClientEndpoints()[0])
		s.mustStay(t, c)
		if _, err := purge(within(t), c); err != nil {
			t.Fatalf("after power cut %d: %v", i, err)
		}
		s.mustBeGone(t, c, filesOf(t, disk))
		if err := errors.Join(c.Close(), m.Close()); err != nil || t.Failed() {
			t.Fatalf("after power cut %d of %d: %v", i, len(disks), err)
		}
	}
}

// TestPurgeAlone checks the refusal without disk space, the report of history that is not compacted,
// and that --dictionaries=false and a purge leave no dictionary.
func TestPurgeAlone(t *testing.T) { membertest.Virtual(t, testPurgeAlone) }

func testPurgeAlone(t *testing.T) {
	fs, config := vfs.NewCrashableMem(), settings()
	fs.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: uint64(config.MinFreeBytes) + 1<<30})
	m := start(t, config, inMemory(fs))
	c := testClient(t, m.ClientEndpoints()[0])
	s := leaveSecrets(t, c, seed.Rand(t).Uint64())
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	config.Dictionaries = false
	m = start(t, config, inMemory(fs))
	c = testClient(t, m.ClientEndpoints()[0])
	fs.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: uint64(config.MinFreeBytes) + 1})
	if _, err := purge(within(t), c); status.Code(err) != codes.ResourceExhausted || !strings.Contains(err.Error(), "a purge may take") {
		t.Errorf("a purge without room: %v", err)
	}
	fs.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: 1 << 40})
	// backup continues an earlier backup, and returns the first response.
	backup := func(after *holdfastpb.BackupResponse) *holdfastpb.BackupResponse {
		t.Helper()
		now, err := c.Get(within(t), "x")
		if err != nil {
			t.Fatal(err)
		}
		parts, err := all(holdfastpb.NewClusterClient(c.ActiveConnection()).Backup(within(t), &holdfastpb.BackupRequest{Mark: after.GetMark(), Revision: now.Header.Revision}))
		if err != nil {
			t.Fatal(err)
		}
		return parts[0]
	}
	if _, err := c.Put(within(t), "replaced", "harmless"); err != nil {
		t.Fatal(err)
	}
	earlier := backup(nil)
	r, err := purge(within(t), c)
	if next := backup(earlier); next.Since != 0 || !strings.Contains(next.Reason, "purged") || backup(next).Since == 0 {
		t.Errorf("only the first backup after a purge is a full one; it begins after %d because %q", next.Since, next.Reason)
	}
	if err != nil || !strings.Contains(strings.Join(r.Holders, "\n"), "(1 old versions)") {
		t.Errorf("the purge says %v, %v", r, err)
	}
	s.mustBeGone(t, c, filesOf(t, fs))
	// A backup has a record of this name if its store has dictionaries.
	if chunks := backupOf(t, c); bytes.Contains(chunks, []byte("dictionary")) || bytes.Count(chunks, []byte(commonText)) != 40+16 {
		t.Errorf("the store has a dictionary, or a backup has the common text %d times", bytes.Count(chunks, []byte(commonText)))
	}
}
