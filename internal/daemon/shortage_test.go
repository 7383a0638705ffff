package daemon_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/daemon/wiring"
	"holdfast/internal/feature/recovery/backupsource"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/ident"
	"holdfast/internal/testkit/fakedisk"
	"holdfast/internal/testkit/membertest"
	"holdfast/internal/testkit/servertest"
)

// The disks of these tests have the proportions of one of 2 GiB.
const (
	leakyReserve   = 1 << 20
	leakyDiskBytes = 8 * leakyReserve
)

// rareHeartbeat is a period that no other ticker has.
const rareHeartbeat = 9 * time.Second

// leaky is a cluster on small disks, whose members tick so rarely that hours cost little.
type leaky struct {
	*membertest.Cluster
	client *clientv3.Client
	noise  *rand.ChaCha8
}

// rareTicks makes polling cheap. It leaves raft's ticks, and periods of a minute or more, as they are.
type rareTicks struct{ clock.Clock }

func (c rareTicks) NewTicker(d time.Duration) clock.Timer {
	if d != rareHeartbeat {
		d = max(d, time.Minute)
	}
	return c.Clock.NewTicker(d)
}

func newLeaky(t *testing.T, members int, flags ...string) *leaky {
	flags = append(flags, fmt.Sprint("--min-free-bytes=", leakyReserve),
		fmt.Sprint("--heartbeat-interval=", rareHeartbeat.Milliseconds()), "--election-timeout=45000")
	c := &leaky{Cluster: membertest.NewCluster(t, members, flags...), noise: rand.NewChaCha8([32]byte{})}
	for _, m := range c.Members {
		m.FS, m.Options.Env.Clock = fakedisk.New(leakyDiskBytes), rareTicks{clock.System()}
		m.Options.Sizes = wiring.Sizes{
			SegmentBytes: leakyReserve / 16, MemTableBytes: leakyReserve / 16, SpillBytes: leakyReserve / 16,
			FlushLogBytes: leakyReserve / 4, LevelBytes: leakyReserve / 4, KeepLogBytes: leakyReserve / 4,
		}
	}
	return c
}

func (c *leaky) startSlowly(members ...*membertest.Member) {
	for _, m := range members {
		m.Launch()
	}
	time.Sleep(3 * time.Minute) // elections are slow too
	for _, m := range members {
		if err := m.Await(); err != nil {
			c.T.Fatal(err)
		}
	}
	c.client = c.Client(c.Members[0])
}

// random returns bytes that do not compress.
func (c *leaky) random(size int) string {
	b := make([]byte, size)
	_, _ = c.noise.Read(b) // it cannot fail
	return string(b)
}

// overwrite puts one key. The test fails if the write is refused.
func (c *leaky) overwrite(size int) {
	c.T.Helper()
	if _, err := c.client.Put(c.T.Context(), "leak", c.random(size)); err != nil {
		c.T.Fatal(err)
	}
}

// eventsWith returns the texts of the cluster's events that contain a text.
func (c *leaky) eventsWith(text string) (found []string) {
	browse := holdfastpb.NewBrowseClient(c.client.ActiveConnection())
	story, err := browse.Events(c.T.Context(), &holdfastpb.EventsRequest{})
	if err != nil {
		c.T.Fatal(err)
	}
	for _, e := range story.Events {
		if strings.Contains(e.Text, text) {
			found = append(found, e.Text)
		}
	}
	return found
}

// Another program makes the disk of one voter short. The leader compacts, but not while a member has an explicit 0, or
// an audit file that lacks the history (leadertask.K6).
func TestShortageOfOneVoterIntegration(t *testing.T) {
	skipIfShort(t)
	membertest.Virtual(t, func(t *testing.T) {
		c := newLeaky(t, 3)
		short, other := c.Members[1], c.Members[2]
		unset := other.Config
		// It leads at first, so its successor must know how old the history is. It does not know that itself.
		other.Config.AutoCompactionRetention, other.Config.LeaderPriority = "0s", 1
		unset.LeaderPriority = -1
		c.startSlowly(c.Members...)
		for range 8 {
			c.overwrite(300_000)
			time.Sleep(time.Minute)
		}
		time.Sleep(time.Hour)
		c.overwrite(1) // a leader with an explicit 0 does not log the time for the others
		short.FS.(*fakedisk.Disk).Take(short.Node().SpareDiskBytes() + leakyReserve/2)
		expect := func(when string, least, most ident.Revision) {
			time.Sleep(3 * time.Minute)
			n := c.Leader().Node()
			compacted, reports := max(n.Applied().Compacted, 0), n.HistoryReports()
			if compacted < least || compacted > most || compacted == 0 && reports.LeastGain == 0 {
				gain, _ := n.OlderHalf(n.Applied().Revision)
				t.Fatalf("%s, %s has compacted to %d; %+v, %+v", when, c.Leader().Name, compacted, reports, gain)
			}
		}
		restartWithAuditLog := func(path string) {
			other.Stop()
			other.Config = unset
			other.Config.AuditLog = path
			c.startSlowly(other)
		}
		expect("with an explicit 0", 0, 0)
		restartWithAuditLog(t.TempDir()) // a directory cannot be written
		expect("with a failing audit file", 0, 0)
		restartWithAuditLog("")
		expect("without any setting", 5, 7)
		if events := c.eventsWith("because disk space was short"); len(events) != 1 {
			t.Errorf("the events are %q", events)
		}
	})
}

// A member that always restarts within its retention compacts all the same, although it is mostly idle.
func TestRetentionAcrossRestarts(t *testing.T) {
	skipIfShort(t)
	membertest.Virtual(t, func(t *testing.T) {
		c := newLeaky(t, 1, "--auto-compaction-retention=1h")
		for life := range 4 {
			c.startSlowly(c.Members...)
			c.overwrite(10)
			time.Sleep(25 * time.Minute)
			compacted := c.Members[0].Node().Applied().Compacted
			if life < 2 && compacted > 0 || life == 3 && compacted < 2 {
				t.Errorf("in life %d the history is compacted to %d", life, compacted)
			}
			c.Members[0].Stop()
		}
	})
}

// After one backup, a queue with ever new names passes more names than the disk holds. The names go when space is short,
// and the next backup is a full one, because it could not tell what was deleted.
func TestNamesForBackupsYieldToAShortage(t *testing.T) {
	skipIfShort(t)
	membertest.Virtual(t, func(t *testing.T) {
		c := newLeaky(t, 1)
		c.startSlowly(c.Members...)
		n := c.Members[0].Node()
		backUp := func(since *backupsource.Point) *backupsource.Backup {
			b, err := backupsource.Open(t.Context(), n, since)
			if err != nil {
				t.Fatal(err)
			}
			defer b.Close()
			return b
		}
		first := backUp(nil)
		const keys, keyBytes = 100, 1000
		for round := range leakyDiskBytes / (keys * keyBytes) {
			var puts []clientv3.Op
			for range keys {
				puts = append(puts, clientv3.OpPut("q"+c.random(keyBytes), ""))
			}
			_, err := c.client.Txn(t.Context()).Then(puts...).Commit()
			deleted, deleteErr := c.client.Delete(t.Context(), "q", clientv3.WithPrefix())
			if err = errors.Join(err, deleteErr); err == nil {
				_, err = c.client.Compact(t.Context(), deleted.Header.Revision, clientv3.WithCompactPhysical())
			}
			if err != nil {
				t.Fatalf("round %d: %v", round, err)
			}
			time.Sleep(2 * time.Second)
			if round == 5 && backUp(&first.Point).Since == 0 {
				t.Error("the names have gone although there is room")
			}
		}
		if last := backUp(&first.Point); last.Since != 0 || !strings.Contains(last.Reason, "short of disk space") {
			t.Errorf("the next backup continues from revision %d: %q", last.Since, last.Reason)
		}
	})
}

// The cluster is never made to depend on a member without room: not by a removal, a demotion or a handover. That
// member itself can be removed.
func TestChangesBesideAFullMember(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.NewCluster(t, 3)
		for _, m := range c.Members {
			m.FS = fakedisk.New(fakedisk.Large)
		}
		c.Start(c.Members...)
		leader := c.Leader()
		healthy, full := c.Others(leader)[0], c.Others(leader)[1]
		full.FS.(*fakedisk.Disk).Leave(leakyReserve)
		time.Sleep(10 * time.Second)
		client, ctx := c.Client(leader), servertest.Within(t)
		for _, m := range []*membertest.Member{healthy, leader} {
			if _, err := client.MemberRemove(ctx, m.ID()); !errors.Is(err, rpctypes.ErrUnhealthy) {
				t.Fatalf("the removal of a healthy member: %v", err)
			}
		}
		demotion := &holdfastpb.Step{Operation: holdfastpb.Operation_MAKE_OBSERVER, Id: healthy.ID()}
		_, err := holdfastpb.NewClusterClient(client.ActiveConnection()).Change(ctx,
			&holdfastpb.ChangeRequest{Steps: []*holdfastpb.Step{demotion}})
		if !errors.Is(rpctypes.Error(err), rpctypes.ErrUnhealthy) {
			t.Fatalf("the demotion of a healthy member: %v", err)
		}
		if _, err := client.MoveLeader(ctx, full.ID()); !strings.Contains(fmt.Sprint(err), "has run out of space") {
			t.Fatalf("the handover to the full member: %v", err)
		}
		if _, err := client.MemberRemove(ctx, full.ID()); err != nil {
			t.Fatalf("the removal of the full member: %v", err)
		}
		full.End()
		c.Put(client, "k", "v")
	})
}

// Under NOSPACE all disks are full, and no member is sicker than another. So each can be removed, to be replaced.
func TestRemovalUnderNoSpace(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.NewCluster(t, 3)
		for _, m := range c.Members {
			m.FS = fakedisk.New(fakedisk.Large)
		}
		c.Start(c.Members...)
		for _, m := range c.Members {
			m.FS.(*fakedisk.Disk).Leave(100 << 20)
		}
		time.Sleep(10 * time.Second)
		leader := c.Leader()
		client, next, gone := c.Client(leader), c.Others(leader)[0], c.Others(leader)[1]
		if len(leader.Node().Alarms()) == 0 {
			t.Fatal("no alarm is raised")
		}
		if _, err := client.MemberRemove(context.Background(), gone.ID()); err != nil {
			t.Fatalf("the removal: %v", err)
		}
		gone.End()
		if _, err := client.MoveLeader(context.Background(), next.ID()); err != nil {
			t.Fatalf("the handover: %v", err)
		}
	})
}
