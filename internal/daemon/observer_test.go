package daemon_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/daemon/wiring"
	"holdfast/internal/feature/recovery/takeover"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/storage/datadir"
	"holdfast/internal/testkit/fakedisk"
	"holdfast/internal/testkit/membertest"
	"holdfast/internal/testkit/servertest"
)

// The voters bootstrap alone. Observers join later, serve everything, and keep their role through the loss of a disk.
func TestObserversJoinAndServe(t *testing.T) { membertest.Virtual(t, testObserversJoinAndServe) }

func testObserversJoinAndServe(t *testing.T) {
	c := newSites(t, 2, 2, "--auto-promote-learners")
	first, other := c.second[0], c.second[1]
	c.launch(first)
	c.waits(first, "no answer from")
	c.Start(c.main...)
	c.greet(c.main[0])
	c.serve(first)
	c.Start(other)
	c.roles(c.main, c.second)

	ctx, client := servertest.Within(t), c.Client(first)
	events := client.Watch(ctx, "leased", clientv3.WithRev(1))
	lease, err := client.Grant(ctx, 10)
	if err != nil {
		t.Fatal(err)
	}
	_, putErr := client.Put(ctx, "leased", "1", clientv3.WithLease(lease.ID))
	_, renewErr := client.KeepAliveOnce(ctx, lease.ID)
	if err := errors.Join(putErr, renewErr); err != nil || len((<-events).Events) != 1 {
		t.Fatalf("requests at an observer: %v", err)
	}
	if code, said := membertest.Get(t, first.Config.ListenMetricsURLs[0].String()+"/readyz"); code != http.StatusOK {
		t.Errorf("/readyz says %d %s", code, said)
	}
	if _, err := client.MemberPromote(ctx, first.ID()); err == nil || !strings.Contains(err.Error(), "member roles") {
		t.Errorf("etcd's promotion of an observer: %v", err)
	}

	c.setList(c.Members...) // without marks
	c.wipe(other)
	c.Start(other)
	time.Sleep(5 * time.Second) // a learner would be promoted meanwhile
	c.roles(c.main, c.second)

	// Observers leave the one place for a learner free.
	if _, err := client.MemberAddAsLearner(servertest.Within(t), []string{"https://127.0.0.1:9"}); err != nil {
		t.Errorf("a learner beside two observers: %v", err)
	}
}

// A new cluster admits no observer before it has seen all its founders. The observer says which one is missing.
func TestObserverWaitsForFounder(t *testing.T) { membertest.Virtual(t, testObserverWaitsForFounder) }

func testObserverWaitsForFounder(t *testing.T) {
	c := newSites(t, 3, 1)
	early, late, observer := c.main[:2], c.main[2], c.second[0]
	// The late founder has pledged. It answers the others, but reaches none of them.
	urls := []string{"https://" + late.PeerAddress}
	for _, m := range early {
		urls = append(urls, "https://"+m.PeerAddress)
		c.Net.Refuse(late.Host, m.Host)
	}
	dir, err := datadir.Open(late.FS, late.Config.DataDir, datadir.Options{})
	c.must(err)
	c.must(errors.Join(dir.SetPledge(slices.Sorted(slices.Values(urls))), dir.Close()))
	c.launch(late)
	c.Start(early...)
	c.greet(early[0])
	c.launch(observer)
	c.waits(observer, "a new cluster gets when all members are connected; start member")
	c.Net.HealAll()
	c.serve(late, observer)
	c.roles(c.main, c.second)
}

func TestCutOffObserverHasNoLeader(t *testing.T) {
	membertest.Virtual(t, testCutOffObserverHasNoLeader)
}

func testCutOffObserverHasNoLeader(t *testing.T) {
	c := startSites(t, 1, 1)
	observer := c.second[0]
	lag := func() float64 {
		seconds, _ := strconv.ParseFloat(strings.Fields(c.metric(observer, "holdfast_observer_lag_seconds")[0])[1], 64)
		return seconds
	}
	time.Sleep(5 * time.Second)
	if seconds := lag(); seconds > 1 {
		t.Errorf("a connected observer is %v s behind", seconds)
	}
	c.cut(c.main, c.second)
	time.Sleep(time.Second)
	if leader := observer.Node().Status().Leader; leader != 0 {
		t.Errorf("after two election timeouts it still reports the leader %v", leader)
	}
	time.Sleep(9 * time.Second)
	if code, _ := membertest.Get(t, observer.Config.ListenMetricsURLs[0].String()+"/readyz"); code == http.StatusOK {
		t.Error("/readyz passes")
	}
	if seconds := lag(); seconds < 10 {
		t.Errorf("after 10 s it is %v s behind", seconds)
	}
	r, err := c.Client(observer).Get(servertest.Within(t), "greeting", clientv3.WithSerializable())
	if err != nil || len(r.Kvs) != 1 {
		t.Errorf("a serializable read: %v, %v", r, err)
	}
	c.Put(c.Client(c.main...), "greeting", "again")
	c.Net.HealAll()
	c.MustRead(c.Client(observer), "greeting", "again")
}

// An observer with a full disk and a small quota stops nobody, and a dead one costs the voters no entries.
func TestFaultyObserverLeavesVotersAlone(t *testing.T) {
	membertest.Virtual(t, testFaultyObserverLeavesVotersAlone)
}

func testFaultyObserverLeavesVotersAlone(t *testing.T) {
	c := startSites(t, 1, 1)
	voter, observer := c.main[0], c.second[0]
	client := c.Client(voter)
	observer.End()
	observer.Config.MinFreeBytes, observer.Config.QuotaBackendBytes = 1<<60, 1000
	c.Start(observer)
	for i := range 40 {
		if _, err := client.Put(servertest.Within(t), fmt.Sprint(i), strings.Repeat("x", 20_000)); err != nil {
			t.Fatalf("write %d beside a full observer: %v", i, err)
		}
		time.Sleep(200 * time.Millisecond)
	}
	if alarms := voter.Node().Alarms(); len(alarms) > 0 {
		t.Errorf("the alarms are %v", alarms)
	}

	observer.Kill()
	if _, err := client.Grant(servertest.Within(t), 600); err != nil {
		t.Fatal(err)
	}
	time.Sleep(40 * time.Second)
	before := voter.Node().Status().Index
	time.Sleep(10 * time.Second)
	if entries := voter.Node().Status().Index - before; entries > 2 {
		t.Errorf("an idle leader made %d entries in 10 s beside a dead observer", entries)
	}
	api := holdfastpb.NewClusterClient(client.ActiveConnection())
	_, err := api.RaiseMachineVersion(servertest.Within(t), &holdfastpb.RaiseMachineVersionRequest{Version: 99})
	if err == nil || !strings.Contains(err.Error(), "observer") || !strings.Contains(err.Error(), observer.Name) {
		t.Errorf("an upgrade beside a dead observer: %v", err)
	}
}

// A planned switch of sites fails no write, and a member that does not keep up gets no vote.
func TestSwitchOfSites(t *testing.T) { membertest.Virtual(t, testSwitchOfSites) }

func testSwitchOfSites(t *testing.T) {
	c := startSites(t, 3, 3)
	for i := range 50 { // so that the isolated member has nine tenths of the log
		c.Put(c.Client(c.main[0]), "filler", fmt.Sprint(i))
	}
	c.Isolate(c.second[2])
	c.Put(c.Client(c.main[0]), "filler", "missed")
	time.Sleep(3 * time.Second)
	api := holdfastpb.NewClusterClient(c.Client(c.main[0]).ActiveConnection())
	_, err := api.Change(servertest.Within(t), changeOf(holdfastpb.Operation_MAKE_VOTER, c.second...))
	if !isError(err, rpctypes.ErrMemberLearnerNotReady) {
		t.Fatalf("the promotion of a member that is cut off: %v", err)
	}
	c.Net.HealAll()
	c.MustRead(c.Client(c.second[2]), "filler", "missed")
	time.Sleep(3 * time.Second)

	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	written := make([]int, len(c.Members))
	for i, m := range c.Members {
		client := c.Client(m)
		writers.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(30 * time.Millisecond) {
				if _, err := client.Put(servertest.Within(t), m.Name, fmt.Sprint(written[i]+1)); err != nil {
					t.Errorf("a write at %s: %v", m.Name, err)
					return
				}
				written[i]++
			}
		})
	}
	c.change(c.main[0], holdfastpb.Operation_MAKE_VOTER, c.second...)
	c.change(c.main[0], holdfastpb.Operation_MAKE_OBSERVER, c.main...)
	c.roles(c.second, c.main)
	stop()
	writers.Wait()

	c.end(c.main...)
	for i, m := range c.Members {
		c.MustRead(c.Client(c.second...), m.Name, fmt.Sprint(written[i]))
	}
	c.wipe(c.main[0])
	c.Start(c.main...) // their list still calls them voters
	c.roles(c.second, c.main)
}

// An observer with wrong data stops no voter, cannot be recovered from, and is repaired like any member.
func TestObserverInQuarantine(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := startSites(t, 3, 1)
		observer := c.second[0]
		observer.End()
		divergeStoreAt(t, observer.FS, observer.Config.DataDir)
		c.Start(observer)
		c.Put(c.Client(c.main...), "after", "1")
		alarmed(c.Cluster, c.main[0], observer.ID())
		c.Put(c.Client(c.main...), "after", "2")

		if _, err := c.plan(observer, takeover.Choice{DiscardNewer: true}); !errors.Is(err, takeover.ErrQuarantined) {
			t.Errorf("holdfast recover: %v", err)
		}
		c.Start(observer)
		client := c.Client(observer)
		c.Eventually("the repair", func(ctx context.Context) error { return repairCall(ctx, client) })
		alarmed(c.Cluster, c.main[0], 0)
		c.roles(c.main, c.second)
		c.MustRead(client, "after", "2")
	})
}

// The leader does not keep its log for an observer that answers but takes no entries.
func TestLogForObserverIsBounded(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := startSites(t, 1, 1)
		voter, observer := c.main[0], c.second[0]
		c.end(c.Members...)
		voter.Options.Sizes = wiring.Sizes{SegmentBytes: 128 << 10, FlushLogBytes: 128 << 10, KeepLogBytes: 256 << 10}
		observer.FS = fakedisk.Over(observer.FS, fakedisk.Large)
		setRoom(noRoom, observer)
		c.Start(c.Members...)
		client := c.Client(voter)
		for range 100 {
			c.Put(client, "rewritten", strings.Repeat("x", 30_000))
			time.Sleep(50 * time.Millisecond)
		}
		needed := observer.Node().Replica.Log().LastIndex() + 1
		if first := voter.Node().Replica.Log().FirstIndex(); first <= needed {
			t.Errorf("the leader's log begins at entry %d, and the observer needs entry %d", first, needed)
		}
		c.Put(client, "last", "1")
		setRoom(ampleRoom, observer)
		c.MustRead(c.Client(observer), "last", "1")
	})
}

// Under NOSPACE, a client of a voter may write as much beside observers as without them.
func TestObserversLeaveAllowance(t *testing.T) {
	accepted := func(observers int) (bytes int) {
		membertest.Virtual(t, func(t *testing.T) {
			c := startSites(t, 1, observers, "--quota-backend-bytes=1048576")
			client := c.Client(c.main...)
			leakUntilRefused(t, client, 50_000, func(i int) string { return fmt.Sprint("large/", i) })
			time.Sleep(3 * time.Second)
			bytes = leakUntilRefused(t, client, 900, func(i int) string { return fmt.Sprint("small/", i) })
		})
		return bytes
	}
	if alone, beside := accepted(0), accepted(3); alone == 0 || beside < alone {
		t.Errorf("a voter accepts %d bytes alone, and %d beside observers", alone, beside)
	}
}
