package daemon_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/testkit/fakedisk"
	"holdfast/internal/testkit/membertest"
)

// leakUntilRefused puts values under the keys that key names, and returns how many bytes were accepted.
func leakUntilRefused(t *testing.T, client *clientv3.Client, size int, key func(int) string) int {
	t.Helper()
	for i := range 1000 {
		if err := putWithin(client, time.Second, key(i), size); errors.Is(err, rpctypes.ErrNoSpace) {
			return i * size
		} else if err != nil {
			t.Fatal(err)
		}
	}
	t.Fatal("the leak is not refused")
	return 0
}

// expectSmallWrites checks the result of an overwrite and of a lease grant at every member.
func expectSmallWrites(c *membertest.Cluster, want error) {
	c.T.Helper()
	for _, m := range c.Members {
		client := c.Client(m)
		_, granted := client.Grant(c.T.Context(), 15)
		if put := putWithin(client, time.Second, "leader", 500); !errors.Is(put, want) || !errors.Is(granted, want) {
			c.T.Fatalf("at %s, a put gets %v and a grant %v, want %v", m.Name, put, granted, want)
		}
	}
}

// A leak that fills the quota stops neither the small writes of others nor its cure, also after a restart. An alarm
// that an operator has raised stops them.
func TestSmallWritesOverQuota(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		const quota = 1 << 20
		c := startWithDisks(t, fmt.Sprint("--quota-backend-bytes=", quota))
		follower := c.Others(c.Leader())[0]
		expectSmallWrites(c, nil)
		leakUntilRefused(t, c.Client(follower), 50_000, func(i int) string { return fmt.Sprint("leak/large/", i) })
		for range 10 { // no write fails while the alarm spreads
			expectSmallWrites(c, nil)
		}
		restart := func() {
			follower.Kill()
			c.Start(follower)
			time.Sleep(time.Second)
		}
		restart()
		expectSmallWrites(c, nil)

		culprit := c.Client(follower)
		for round := range 8 {
			leakUntilRefused(t, culprit, 900, func(i int) string { return fmt.Sprint("leak/small/", round, "/", i) })
			time.Sleep(10 * time.Second)
		}
		if live := follower.Node().Applied().LiveBytes; live < quota || live > quota+quota/32 {
			t.Errorf("one connection has taken the live data to %d bytes", live)
		}
		expectSmallWrites(c, nil)
		c.Put(culprit, "leak/large/0", strings.Repeat("y", 50_000))
		if _, err := culprit.Delete(t.Context(), "leak/", clientv3.WithPrefix()); err != nil {
			t.Fatal(err)
		}
		restart() // there is space again, but the alarm stands for another minute
		expectSmallWrites(c, nil)
		time.Sleep(65 * time.Second)
		expectPuts(c, follower, 1, nil)

		raise := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: follower.ID(),
			Alarm: pb.AlarmType_NOSPACE}
		if _, err := pb.NewMaintenanceClient(culprit.ActiveConnection()).Alarm(t.Context(), raise); err != nil {
			t.Fatal(err)
		}
		expectSmallWrites(c, rpctypes.ErrNoSpace)
		restart()
		expectSmallWrites(c, rpctypes.ErrNoSpace)
	})
}

// Writes that wait for their turn when the quota is reached need the allowance too. A leak among them is refused, and
// overwrites are applied once.
func TestWaitingWritesNeedSpace(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		const quota, size = 1 << 20, 30_000
		c := membertest.NewCluster(t, 1, fmt.Sprint("--quota-backend-bytes=", quota))
		m := c.Members[0]
		m.Options.Env.BeforeApply = func() { time.Sleep(100 * time.Millisecond) }
		c.Start(m)
		client := c.Client(m)
		c.Put(client, "rewritten", strings.Repeat("x", size))
		var flood sync.WaitGroup
		var leaked atomic.Int64
		for i := range 200 {
			flood.Go(func() {
				if err := putWithin(client, time.Minute, fmt.Sprint("leak/", i), size); err == nil {
					leaked.Add(1)
				} else if !errors.Is(err, rpctypes.ErrNoSpace) {
					t.Error(err)
				}
			})
		}
		time.Sleep(10 * time.Millisecond)
		c.Put(client, "rewritten", strings.Repeat("y", size))
		flood.Wait()
		r, err := client.Get(t.Context(), "leak/", clientv3.WithPrefix(), clientv3.WithCountOnly())
		if err != nil || r.Count != leaked.Load() || r.Header.Revision != 3+r.Count {
			t.Fatalf("%d keys were acknowledged, and a read returns %v, %v", leaked.Load(), r, err)
		}
		if r.Count*size > quota+2<<20 { // the backlog of the log is still applied
			t.Errorf("the leak has stored %d bytes", r.Count*size)
		}
	})
}

// The fullest disk bounds the small writes at all members. Kubernetes can compact when nothing is left.
func TestSmallWritesOnFullDisk(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		const reserve = 16 << 20
		c := startWithDisks(t, fmt.Sprint("--min-free-bytes=", reserve))
		full, culprit := c.Others(c.Leader())[0], c.Client(c.Others(c.Leader())[1])
		c.Put(culprit, "rewritten", strings.Repeat("x", 30_000))
		setRoom(2*reserve, c.Members...)
		setRoom(reserve-1, full)
		written := 0
		for range 5 {
			written += leakUntilRefused(t, culprit, 30_000, func(i int) string {
				// The disk must show each write before the store flushes it, or that write would count as free.
				diskOf(full).Show(int64(reserve - 1 - 2*(written+i*30_000)))
				return "rewritten"
			})
			setRoom(int64(reserve-1-2*written), full)
			time.Sleep(10 * time.Second)
		}
		if written < reserve/32 || written > reserve/16 {
			t.Errorf("one connection has written %d bytes", written)
		}
		expectSmallWrites(c, nil)

		setRoom(reserve/8, full)
		expectSmallWrites(c, rpctypes.ErrNoSpace)
		const key = "compact_rev_key"
		r, err := culprit.Txn(t.Context()).If(clientv3.Compare(clientv3.Version(key), "=", 0)).
			Then(clientv3.OpPut(key, "12")).Else(clientv3.OpGet(key)).Commit()
		if err == nil {
			_, err = culprit.Compact(t.Context(), r.Header.Revision)
		}
		if err != nil {
			t.Errorf("the compaction: %v", err)
		}
	})
}

// The log and status warn before the disk or the quota is full. The prefix that grows is neither the largest nor the
// busiest, and a user learns only of keys that the user may read.
func TestWarnsBeforeSpaceRunsOut(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.NewCluster(t, 1, append([]string{"--quota-backend-bytes=2000000"}, defaultTimeouts...)...)
		m := c.Members[0]
		m.FS = fakedisk.Over(m.FS, fakedisk.Large)
		setRoom(ampleRoom, m)
		c.Start(m)
		client := c.Client(m)
		large, err := client.Put(t.Context(), "/app/largest/a", strings.Repeat("x", 1_000_000))
		if err == nil {
			_, err = client.Compact(t.Context(), large.Header.Revision)
		}
		if err != nil {
			t.Fatal(err)
		}
		for i := range 70 {
			c.Put(client, fmt.Sprint("/app/leak/", i), strings.Repeat("x", 5000))
			c.Put(client, "/app/busy/a", strings.Repeat("x", 20_000))
			setRoom(ampleRoom/200*int64(200-i), m)
		}
		warnings := m.Logs.FilterMessageSnippet("space is running out").All()
		for _, w := range warnings {
			if left := w.ContextMap()["time-left"].(time.Duration); left < 6*time.Minute || left > 8*time.Minute {
				t.Errorf("about seven minutes were left: %v", w.ContextMap())
			}
		}
		if v := verdictAt(c, m); len(warnings) != 2 || v.Finding != "disk-filling" {
			t.Errorf("the log has %d warnings, and status says %+v", len(warnings), v)
		}
		growthFor := func(client *clientv3.Client) string {
			request := &holdfastpb.OverviewRequest{OnlyGrowth: true}
			r, err := holdfastpb.NewOverviewClient(client.ActiveConnection()).Get(t.Context(), request)
			return fmt.Sprintf("%s,%s,%v", r.GetLiveGrowth().GetName(), r.GetStoredGrowth().GetName(), err)
		}
		if got := growthFor(client); got != "/app/leak/,/app/busy/a,<nil>" {
			t.Errorf("the growth is %s", got)
		}
		failure := func(_ any, err error) error { return err }
		ctx := t.Context()
		if err := errors.Join(failure(client.UserAdd(ctx, "root", "p")), failure(client.UserAdd(ctx, "guest", "p")),
			failure(client.UserGrantRole(ctx, "root", "root")), failure(client.AuthEnable(ctx))); err != nil {
			t.Fatal(err)
		}
		login := clientv3.Config{Endpoints: client.Endpoints(), Username: "guest", Password: "p"}
		guest, err := membertest.Connect(t, login)
		if err != nil {
			t.Fatal(err)
		}
		if got := growthFor(guest); strings.Contains(got, "/app") {
			t.Errorf("a user without rights learns %s", got)
		}
	})
}
