package daemon_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/dustin/go-humanize"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"holdfast/internal/cluster/health"
	"holdfast/internal/feature/recovery/takeover"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/crypt/crypttest"
	"holdfast/internal/storage/store"
	"holdfast/internal/testkit/fakedisk"
	"holdfast/internal/testkit/membertest"
	"holdfast/internal/testkit/servertest"
)

// skipIfShort leaves most tests on equal disks out of the race detector, under which each takes a minute or more.
func skipIfShort(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
}

// TestAbsentMemberReturnsIntegration checks the guarantee on one random fill after another: while the others are an
// up-to-date quorum, a member with an equal disk catches up by itself (integrity.G5).
// HOLDFAST_RETURNS sets their number.
func TestAbsentMemberReturnsIntegration(t *testing.T) {
	skipIfShort(t)
	for round := range servertest.FromEnv(t, "HOLDFAST_RETURNS", 4) {
		membertest.RunVirtual(t, fmt.Sprint(round), func(t *testing.T) { absentMemberReturns(t, int(round)) })
	}
}

// absentMemberReturns draws all but the kind of absence, which the round decides.
func absentMemberReturns(t *testing.T, round int) {
	var flags []string
	if round%4 == 1 {
		flags = append(flags, "--encryption-key="+crypttest.KeyFile(t))
	}
	c := startOnEqualDisks(t, 3, flags...)
	c.random = rand.New(rand.NewPCG(c.random.Uint64(), uint64(round)))
	pick := func(choices ...int) int { return choices[c.random.IntN(len(choices))] }
	c.valueBytes, c.repeats = pick(1000, 4000, 100_000), pick(1, 1, 4)
	percent, absence := int64(pick(50, 60, 70, 100, 100)), []string{"stop", "power cut", "cut links", "lost disk", "stop"}
	c.fill(percent)
	away := c.Members[c.random.IntN(3)]
	t.Logf("%d%% full with values of %d bytes that repeat %d times; %s of %s; alarms: %v",
		percent, c.valueBytes, c.repeats, absence[round%5], away.Name, away.Node().Alarms())
	switch absence[round%5] {
	case "stop":
		away.Stop()
	case "power cut":
		away.PowerCut()
	case "cut links":
		c.Isolate(away)
	case "lost disk":
		away = c.replaceDisk(away)
	}
	c.outrun(away)
	if c.random.IntN(4) == 0 {
		c.remove(c.random.IntN(len(c.ledger)))
		time.Sleep(10 * time.Second)
	}

	c.Net.HealAll()
	if away.Member == nil {
		away.Launch()
	}
	for range c.random.IntN(4) {
		time.Sleep(time.Duration(c.random.Int64N(int64(5 * time.Second))))
		sender := c.Others(away)[0]
		if !sender.Node().Status().Leading {
			sender = c.Others(away)[1]
		}
		switch c.random.IntN(3) {
		case 0:
			t.Log("the receiver loses power")
			away.PowerCut()
			away.Launch()
		case 1:
			t.Log("the sender loses power")
			sender.PowerCut()
			c.Start(sender)
		case 2:
			t.Log("keys are deleted")
			c.remove(len(c.ledger) * 9 / 10)
		}
	}
	for _, m := range append(c.Others(away), away) {
		c.verify(m)
	}
	t.Logf("its last run has given up its store: %v", gaveUpStore(away))
}

// replaceDisk removes a member, and adds one with an empty disk that does not run yet.
func (c *equalDisks) replaceDisk(old *membertest.Member) *membertest.Member {
	time.Sleep(6 * time.Second) // members must have been connected for a while
	id := old.ID()
	old.Stop()
	c.Members = c.Others(old)
	c.client = c.Client(c.Members...)
	c.Eventually("remove", func(ctx context.Context) error { return second(c.client.MemberRemove(ctx, id)) })
	return c.addMember(c.client.MemberAdd)
}

// addMember adds a member with an empty disk, which does not run yet.
func (c *equalDisks) addMember(
	add func(context.Context, []string) (*clientv3.MemberAddResponse, error),
) *membertest.Member {
	m := c.Add("new")
	c.Eventually("add", func(ctx context.Context) error { return second(add(ctx, []string{"http://" + m.PeerAddress})) })
	c.Configure(m, append(c.flags, membertest.InitialCluster(c.Members...), "--initial-cluster-state=existing")...)
	c.giveDisk(m)
	return m
}

func second[T any](_ T, err error) error { return err }

// startWithStaleMember returns a cluster whose disks have no room for a second store. One follower is cut off, and
// needs a snapshot.
func startWithStaleMember(t *testing.T, members int) (c *equalDisks, stale *membertest.Member) {
	c = startOnEqualDisks(t, members)
	c.valueBytes = 50_000
	c.fill(52)
	stale = c.Others(c.Leader())[0]
	c.Isolate(stale)
	c.outrun(stale)
	return c, stale
}

// TestKeylessMember watches a running member while it replaces its store. It must refuse calls as unavailable, end its
// watches, and raise no alarm. It keeps its room for deletions, and its next backup is a full one.
func TestKeylessMember(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c, stale := startWithStaleMember(t, 3)
		leader, client := c.Leader(c.Others(stale)...), c.Client(stale)
		backup := func(at *clientv3.Client, after *holdfastpb.BackupResponse) *holdfastpb.BackupResponse {
			request := &holdfastpb.BackupRequest{Mark: after.GetMark(), Revision: int64(leader.Node().Applied().Revision)}
			parts, err := all(holdfastpb.NewClusterClient(at.ActiveConnection()).Backup(within(t), request))
			if err != nil {
				t.Fatal(err)
			}
			return parts[0]
		}
		earlier := backup(c.Client(leader), nil)
		c.Net.HealAll()
		c.await("the member gives up its store", func() bool { return healthOf(stale).Fault == health.NoKeys })

		if _, err := stale.Node().KV().View(); err == nil {
			t.Error("the placeholder can be read")
		}
		soon, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if r, err := client.Get(soon, "key", clientv3.WithPrefix(), clientv3.WithSerializable()); err == nil {
			t.Errorf("a serializable read returns %d keys", len(r.Kvs))
		} else if code := status.Code(err); code != codes.Unavailable && soon.Err() == nil {
			t.Errorf("a serializable read fails with %v", err)
		}
		for path, want := range map[string]int{"/livez": http.StatusOK, "/readyz": 503, "/health": 503} {
			code, body := membertest.Get(t, "http://"+stale.ClientAddress+path+"?verbose")
			if code != want || strings.Contains(body, "CORRUPT") {
				t.Errorf("%s answers %d: %s", path, code, body)
			}
		}
		if v := verdictAt(c.Cluster, leader); !strings.Contains(v.Sentence, "waits for a snapshot") {
			t.Errorf("status says %+v", v)
		}
		for stale.Node().Keyless() {
			if alarms := leader.Node().Alarms(); len(alarms) > 0 {
				t.Fatalf("the alarms are %v", alarms)
			}
			time.Sleep(100 * time.Millisecond)
		}
		if !stale.Node().Replica.Machine().KeyCount().Covered {
			t.Error("the member has lost its room for deletions")
		}
		c.verify(stale)
		if next := backup(client, earlier); next.Since != 0 || backup(client, next).Since == 0 {
			t.Errorf("only the first backup after a snapshot is a full one; it begins after %d", next.Since)
		}
	})
}

// stoppingReader is a connection that reads about so many bytes, and then nothing until its test has ended.
type stoppingReader struct {
	net.Conn
	left  int
	ended <-chan struct{}
}

func (r *stoppingReader) Read(p []byte) (int, error) {
	if r.left <= 0 {
		<-r.ended
	}
	n, err := r.Conn.Read(p)
	r.left -= n
	return n, err
}

// stallReaders begins a list and a backup at a member whose budget for answers is small, and does not read them.
func (c *equalDisks) stallReaders(t *testing.T, m *membertest.Member) {
	connect := func() *grpc.ClientConn {
		dial := func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := membertest.Dialer(t)(ctx, "tcp", address)
			return &stoppingReader{Conn: conn, left: 100_000, ended: t.Context().Done()}, err
		}
		conn, err := grpc.NewClient("passthrough:"+m.ClientAddress, grpc.WithContextDialer(dial),
			grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		return conn
	}
	kv, list := pb.NewKVClient(connect()), &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}
	go func() { _, _ = kv.Range(t.Context(), list, grpc.MaxCallRecvMsgSize(1<<30)) }()
	if _, err := holdfastpb.NewClusterClient(connect()).Backup(t.Context(), &holdfastpb.BackupRequest{}); err != nil {
		t.Fatal(err)
	}
	time.Sleep(3 * time.Second)
	if views := m.Node().Replica.Machine().DB().Metrics().Snapshots.Count; views < 2 {
		t.Fatalf("the responses hold %d views", views)
	}
}

// Clients that have stopped reading do not keep an old store whose space is needed: one that its member gives up, or
// one beside which a snapshot only just fits.
func TestGivingUpAStoreEndsItsReaders(t *testing.T) {
	for name, percent := range map[string]int64{"no room for two stores": 52, "just room for two": 39} {
		membertest.RunVirtual(t, name, func(t *testing.T) {
			c := startOnEqualDisks(t, 3, "--answer-budget-bytes=2MiB")
			c.valueBytes = 50_000
			c.fill(percent)
			stale := c.Others(c.Leader())[0]
			c.stallReaders(t, stale)
			c.Isolate(stale)
			c.outrun(stale)
			const old = "data/store-1/"
			if diskOf(stale).Used(old) == 0 {
				t.Fatal("the first store has another name")
			}
			c.Net.HealAll()
			time.Sleep(30 * time.Second)
			if left := diskOf(stale).Used(old); left > 0 || gaveUpStore(stale) != (percent > 50) {
				t.Fatalf("the old store has %d bytes, and the member has given it up: %v", left, gaveUpStore(stale))
			}
			c.verify(stale)
		})
	}
}

// TestStaleMembersKeepTheirStores lets two of five members return while one of the other three is down. Each of them
// makes a majority for the other, but a stale one. Neither may delete anything, and both must say so.
func TestStaleMembersKeepTheirStores(t *testing.T) {
	skipIfShort(t)
	membertest.Virtual(t, func(t *testing.T) {
		c := startOnEqualDisks(t, 5)
		c.valueBytes = 50_000
		c.fill(52)
		leader := c.Leader()
		followers := c.Others(leader)
		stale, down := followers[:2], followers[2]
		c.Isolate(stale[0])
		c.Isolate(stale[1])
		c.outrun(stale...)
		down.Stop()
		c.Net.HealAll()
		time.Sleep(time.Minute)
		for _, m := range stale {
			state := healthOf(m)
			if gaveUpStore(m) || state.Fault != health.NoRoom || !state.TurnsAway {
				t.Fatalf("%s has %d keys, and %+v", m.Name, m.Node().Applied().LiveKeys, state)
			}
		}
		v := verdictAt(c.Cluster, leader)
		if !strings.Contains(v.Sentence, "nothing can be written") || !strings.Contains(v.Sentence, "MB more for a") {
			t.Errorf("status says %+v", v)
		}

		// With the space that one of them names, it catches up beside its store. The other then has its majority.
		c.freeNamedSpace(stale[0])
		c.verify(stale[0])
		c.verify(stale[1])
		if gaveUpStore(stale[0]) || !gaveUpStore(stale[1]) {
			t.Errorf("they have given up their stores: %v, %v", gaveUpStore(stale[0]), gaveUpStore(stale[1]))
		}
	})
}

// freeNamedSpace frees as much space as a member's log asks for, and returns that size. The exact shortage would not
// always do, because the member goes on recording events on its disk.
func (c *equalDisks) freeNamedSpace(m *membertest.Member) string {
	var advice []string
	c.await(m.Name+" names the missing space", func() bool {
		log := fmt.Sprint(m.Logs.FilterMessageSnippet("abandoned a snapshot").All())
		advice = regexp.MustCompile(`at least (.+?) more must be free`).FindStringSubmatch(log)
		return advice != nil
	})
	missing, err := humanize.ParseBytes(advice[1])
	if err != nil {
		c.T.Fatal(err)
	}
	diskOf(m).Take(-int64(missing))
	return advice[1]
}

// TestNewcomerAsksForItsReserveToo gives a joining member exactly the space that it names. It must raise no alarm.
func TestNewcomerAsksForItsReserveToo(t *testing.T) {
	skipIfShort(t)
	membertest.Virtual(t, func(t *testing.T) {
		c := startOnEqualDisks(t, 3)
		c.valueBytes = 50_000
		c.fill(52)
		newcomer := c.replaceDisk(c.Others(c.Leader())[0])
		c.outrun(newcomer)
		diskOf(newcomer).Resize(equalDiskBytes / 2)
		newcomer.Launch()
		advice := c.freeNamedSpace(newcomer)
		c.verify(newcomer)
		time.Sleep(time.Minute)
		if v := newcomer.Node().Space.Verdict(); v.DiskFull || c.add() {
			t.Errorf("with %s more, writes are refused, or the disk is full: %+v", advice, v)
		}
	})
}

// TestStoreIsKeptForUnreadableKeys damages a file of a member that seems up to date, and whose cache has the keys. The
// stale member may have the only other copy, and must keep it.
func TestStoreIsKeptForUnreadableKeys(t *testing.T) {
	skipIfShort(t)
	membertest.Virtual(t, func(t *testing.T) {
		c, stale := startWithStaleMember(t, 3)
		third := c.Others(stale, c.Leader(c.Others(stale)...))[0]
		_, _, _, err := third.Node().KV().HashKV(t.Context(), 0) // fills the cache
		if err != nil {
			t.Fatal(err)
		}
		tables, err := third.Node().Replica.Machine().DB().Tables()
		if err != nil {
			t.Fatal(err)
		}
		f, err := diskOf(third).OpenReadWrite(tables[0].Path, vfs.WriteCategoryUnspecified)
		if err == nil {
			_, err = f.WriteAt([]byte("damage"), 10)
			err = errors.Join(err, f.Close())
		}
		if err != nil {
			t.Fatal(err)
		}
		c.Net.HealAll()
		time.Sleep(time.Minute)
		if _, found := errors.AsType[*store.Corruption](third.Err()); !found || gaveUpStore(stale) {
			t.Errorf("the damaged member has ended with %v, and the stale one has %+v", third.Err(), healthOf(stale))
		}
		third.Kill()
	})
}

// TestDivergedMemberKeepsItsStore returns two members from old copies of their disks. The third has the only copy of
// acknowledged writes. It must not give that up for their snapshot (replica.R6).
func TestDivergedMemberKeepsItsStore(t *testing.T) {
	skipIfShort(t)
	membertest.Virtual(t, func(t *testing.T) {
		c := startOnEqualDisks(t, 3)
		c.valueBytes = 50_000
		c.fill(52)
		newest := c.Leader()
		older := c.Others(newest)
		var copies []*fakedisk.Disk
		for _, m := range older {
			copies = append(copies, diskOf(m).Cut(0, 0))
		}
		for range 3 {
			c.Put(c.client, "only in the newest copy", "")
		}
		c.Isolate(newest)
		for i, m := range older {
			m.Kill()
			m.FS = copies[i]
		}
		c.Start(older...)
		c.outrun(newest)
		c.outrun(newest)
		c.Net.HealAll()
		time.Sleep(30 * time.Second)
		if v, _ := newest.Node().Verdict(); gaveUpStore(newest) || v.Condition() != health.Diverged {
			t.Errorf("the member has %d keys, and the verdict %+v", newest.Node().Applied().LiveKeys, v)
		}
	})
}

// TestKeylessMemberAsksByItself restarts a keyless member under a leader that still has its entries, and so sends no
// snapshot. The quorum depends on the member. While another program has its room, it still acknowledges entries, so it
// must count against a recovery.
func TestKeylessMemberAsksByItself(t *testing.T) {
	skipIfShort(t)
	membertest.Virtual(t, func(t *testing.T) {
		c := startOnEqualDisks(t, 3)
		c.valueBytes = 50_000
		c.fill(52)
		first := c.Leader()
		stale, second := c.Others(first)[0], c.Others(first)[1]
		second.Stop()
		second.Config.CatchUpEntries, second.Options.Sizes.KeepLogBytes = 5000, 1<<30
		diskOf(second).Resize(1 << 30)
		c.Start(second)
		missed := stale.Node().Replica.Log().LastIndex()
		stale.Stop()
		c.client = c.Client(first)
		for first.Node().Replica.Log().FirstIndex() <= missed+2 {
			c.add()
			c.remove(len(c.ledger) - 2)
		}
		stale.Launch()
		c.await("the member gives up its store", func() bool { return gaveUpStore(stale) })
		first.Kill()
		stale.PowerCut()
		stale.Launch()
		// The power cut may have brought the old store back. The start removes it, and asks for a snapshot a second later.
		time.Sleep(500 * time.Millisecond)
		diskOf(stale).Leave(2 * tightReserve)
		c.await("the member lacks room", func() bool { return logged(stale, "abandoned a snapshot") })
		c.Put(c.Client(second), "needs both members", "")
		code, page := membertest.Get(t, "http://"+stale.PeerAddress+"/peers")
		if code != http.StatusOK || strings.Contains(page, "noRoom") {
			t.Errorf("the member answers a survey with %d %s", code, page)
		}
		diskOf(stale).Leave(equalDiskBytes - diskOf(stale).Used(""))
		c.verify(stale)
		if c.Leader(second, stale) != second || gaveUpStore(stale) {
			t.Error("the member leads, or has started with its store")
		}
	})
}

// TestPowerCutsWhileGivingUpAStore starts the member from each disk that a power cut between the steps leaves. It must
// have all its old keys or refuse to serve, and then catch up.
func TestPowerCutsWhileGivingUpAStore(t *testing.T) {
	skipIfShort(t)
	membertest.Virtual(t, func(t *testing.T) {
		c, stale := startWithStaleMember(t, 3)
		keys, d := int64(len(c.ledger)), diskOf(stale)
		images := make(chan *fakedisk.Disk, 100)
		d.OnRename(func(name string) {
			if name == "data/QUARANTINE" || name == "data/STORE" {
				images <- d.Cut(100, 1)
			}
		})
		c.Net.HealAll()
		c.verify(stale)
		if len(images) != 6 {
			t.Fatalf("there are %d images", len(images))
		}
		for step := range len(images) {
			// The image lacks entries that the member has acknowledged since. Only a new leader does not know of them.
			stale.Stop()
			for _, m := range c.Others(stale) {
				m.Stop()
			}
			stale.FS = <-images
			stale.Launch()
			time.Sleep(10 * time.Second)
			if keyless := step == 3 || step == 4; stale.Starting() != keyless {
				t.Fatalf("after step %d, the start without a leader waits: %v", step, !keyless)
			}
			hasKeys := func() bool { return !stale.Node().Corrupt() && stale.Node().Applied().LiveKeys >= keys }
			if step < 3 && (stale.Await() != nil || !hasKeys()) {
				t.Fatalf("after step %d, the member does not serve its old keys", step)
			}
			c.Start(c.Others(stale)...)
			c.verify(stale)
		}
	})
}

// TestFullMemberReturnsAfterDeletions stops a member under NOSPACE. The others delete most keys, and then have so much
// room that the member takes no entries. It must come back all the same.
func TestFullMemberReturnsAfterDeletions(t *testing.T) {
	skipIfShort(t)
	membertest.Virtual(t, func(t *testing.T) {
		c := startOnEqualDisks(t, 3)
		c.valueBytes = 50_000
		c.fill(100)
		full := c.Others(c.Leader())[0]
		full.Stop()
		diskOf(full).Leave(tightReserve / 2) // as if it had been the first to fill up
		c.client = c.Client(c.Others(full)...)
		c.remove(len(c.ledger) / 5)
		c.await("the alarms end", func() bool { return len(c.Leader().Node().Alarms()) == 0 })
		time.Sleep(10 * time.Second)
		full.Launch()
		c.verify(full)
		c.await("the member has room", func() bool { return !full.Node().Space.Verdict().DiskFull })
	})
}

// TestRecoveryBesideMembersWithoutRoom loses one disk while a minority cannot catch up. The running members are a
// majority, and may have a leader, but can commit nothing. So "holdfast recover" must not refuse. While the member of
// that disk still runs, it must.
func TestRecoveryBesideMembersWithoutRoom(t *testing.T) {
	skipIfShort(t)
	for _, voters := range []int{3, 5} {
		membertest.RunVirtual(t, fmt.Sprint(voters), func(t *testing.T) { recoverBesideMembersWithoutRoom(t, voters) })
	}
}

func recoverBesideMembersWithoutRoom(t *testing.T, voters int) {
	c := newSites(t, voters, 0, "--snapshot-catchup-entries=1")
	startOnGaugedDisks(c.Cluster)
	survivor := c.Leader()
	lost, small := c.Others(survivor)[0], c.Others(survivor)[1:1+voters/2]
	missed, client := survivor.Node().Replica.Log().LastIndex(), c.Client(survivor)
	c.end(small...)
	for _, m := range c.Others(small...) {
		for m.Node().Replica.Log().FirstIndex() <= missed+1 {
			c.Put(client, "key", randomText(50_000))
			time.Sleep(time.Second)
		}
	}
	c.Put(client, "greeting", "hello")
	setRoom(20_000, small...) // less than the store
	c.launch(small...)
	c.shows(survivor, "has run out of space")
	if _, err := c.plan(survivor, takeover.Choice{}); err == nil || !strings.Contains(err.Error(), "a quorum") {
		t.Fatalf("a recovery while the members with room are a majority: %v", err)
	}
	c.Start(survivor)
	c.MustRead(c.Client(survivor), "greeting", "hello")

	c.end(lost)
	c.shows(c.Leader(c.Others(lost)...), "more for a snapshot", "nothing can be written")
	survivor.End()
	time.Sleep(10 * time.Second) // of five members, the other one with room is elected
	if _, err := c.plan(survivor, takeover.Choice{DiscardNewer: voters == 5}); err != nil {
		t.Fatalf("the recovery is refused: %v", err)
	}
	c.Start(survivor)
	c.MustRead(c.Client(survivor), "greeting", "hello")
	c.Put(c.Client(survivor), "key", "after the recovery")
}

// TestStaleLearnerReturns checks that a member without a vote follows the same rule. Observers are such members.
func TestStaleLearnerReturns(t *testing.T) {
	skipIfShort(t)
	membertest.Virtual(t, func(t *testing.T) {
		c := startOnEqualDisks(t, 3)
		c.valueBytes = 50_000
		c.fill(52)
		learner := c.addMember(c.client.MemberAddAsLearner)
		c.Start(learner)
		c.Isolate(learner)
		c.outrun(learner)
		down := c.Others(learner, c.Leader(c.Others(learner)...))
		down[0].Stop()
		c.Net.HealAll()
		c.await("the learner gives up its store", func() bool { return gaveUpStore(learner) })
		c.await("the learner has all keys", func() bool {
			return !learner.Node().Keyless() && learner.Node().Applied().LiveKeys == int64(len(c.ledger))
		})
	})
}
