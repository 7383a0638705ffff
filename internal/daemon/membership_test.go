package daemon_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/daemon/wiring"
	"holdfast/internal/testkit/membertest"
	"holdfast/internal/testkit/servertest"
)

// mustRefuse checks that an error has the text of one of etcd's errors.
func mustRefuse(t *testing.T, what string, err, want error) {
	t.Helper()
	if err == nil || rpctypes.ErrorDesc(err) != rpctypes.ErrorDesc(want) {
		t.Errorf("%s: %v, want %v", what, err, want)
	}
}

// askProbe requests a path from a member, and returns the status and the body.
func askProbe(c *membertest.Cluster, m *membertest.Member, path string) (int, string) {
	return membertest.Get(c.T, "http://"+m.ClientAddress+path)
}

// TestMembershipThroughAFollower adds a member as a learner, promotes it when it is in sync, and
// removes it. All requests go through a follower, and all errors must be etcd's. A learner must
// serve the same requests as etcd's.
func TestMembershipThroughAFollower(t *testing.T) {
	membertest.Virtual(t, testMembershipThroughAFollower)
}

func testMembershipThroughAFollower(t *testing.T) {
	c := membertest.NewCluster(t, 3)
	c.Start(c.Members...)
	follower := c.Others(c.Leader())[0]
	client := c.Client(follower)
	c.Put(client, "before", "x")
	fresh := c.Add("m4")
	url := "http://" + fresh.PeerAddress
	_, err := client.MemberAdd(within(t), []string{"http://" + c.Members[0].PeerAddress})
	if rpctypes.ErrorDesc(err) != rpctypes.ErrorDesc(rpctypes.ErrGRPCUnhealthy) { // the error until all members have been connected for 5 s
		mustRefuse(t, "a URL that is there", err, rpctypes.ErrGRPCPeerURLExist)
	}
	var added *clientv3.MemberAddResponse
	c.Eventually("add a learner", func(ctx context.Context) (err error) {
		if added, err = client.MemberAddAsLearner(ctx, []string{url}); err != nil {
			mustRefuse(t, "before the members have been there for 5 s", err, rpctypes.ErrGRPCUnhealthy)
		}
		return err
	})
	id := added.Member.ID
	if !added.Member.IsLearner || len(added.Members) != 4 || added.Member.PeerURLs[0] != url {
		t.Errorf("added %v", added)
	}
	_, err = client.MemberAddAsLearner(within(t), []string{"http://127.0.0.1:1"})
	mustRefuse(t, "a second learner", err, rpctypes.ErrGRPCTooManyLearners)
	_, err = client.MemberAdd(within(t), []string{url})
	mustRefuse(t, "a URL that is there", err, rpctypes.ErrGRPCPeerURLExist)
	_, err = client.MemberPromote(within(t), id)
	mustRefuse(t, "a learner that has not come", err, rpctypes.ErrGRPCLearnerNotReady)
	_, err = client.MemberPromote(within(t), follower.ID())
	mustRefuse(t, "a voter", err, rpctypes.ErrGRPCMemberNotLearner)
	_, err = client.MemberPromote(within(t), 7)
	mustRefuse(t, "the promotion of a stranger", err, rpctypes.ErrGRPCMemberNotFound)
	_, err = client.MemberRemove(within(t), 7)
	mustRefuse(t, "the removal of a stranger", err, rpctypes.ErrGRPCMemberNotFound)

	c.Configure(fresh, "--initial-cluster-state=existing", membertest.InitialCluster(c.Members...))
	c.Start(fresh)
	learner := c.Client(fresh)
	c.Eventually("the learner has what was written", func(ctx context.Context) error {
		r, err := learner.Get(ctx, "before", clientv3.WithSerializable())
		if err == nil && len(r.Kvs) == 0 {
			err = errors.New("nothing is there")
		}
		return err
	})
	if s, err := learner.Status(within(t), fresh.ClientAddress); err != nil || !s.IsLearner || s.Leader == 0 {
		t.Errorf("the learner's status is %v, %v", s, err)
	}
	_, err = learner.Get(within(t), "before")
	mustRefuse(t, "a linearizable read of a learner", err, rpctypes.ErrGRPCNotSupportedForLearner)
	_, err = learner.Put(within(t), "by the learner", "x")
	mustRefuse(t, "a write through a learner", err, rpctypes.ErrGRPCNotSupportedForLearner)
	_, err = learner.MemberList(within(t))
	mustRefuse(t, "the members, of a learner", err, rpctypes.ErrGRPCNotSupportedForLearner)
	_, err = client.MoveLeader(within(t), id)
	mustRefuse(t, "leadership, by a follower", err, rpctypes.ErrGRPCNotLeader)
	_, err = c.Client(c.Leader(c.Members[:3]...)).MoveLeader(within(t), id)
	mustRefuse(t, "leadership, to a learner", err, rpctypes.ErrGRPCBadLeaderTransferee)
	if code, body := askProbe(c, fresh, "/readyz/non_learner"); code != 503 || body != "[-]non_learner failed: not supported for learner" {
		t.Errorf("the learner's readiness: %d %q", code, body)
	}
	if code, body := askProbe(c, fresh, "/health?serializable=true"); code != 200 {
		t.Errorf("the learner's health: %d %q", code, body)
	}

	c.Eventually("promote the learner", func(ctx context.Context) error {
		_, err := client.MemberPromote(ctx, id)
		if err != nil {
			mustRefuse(t, "a learner that catches up", err, rpctypes.ErrGRPCLearnerNotReady)
		}
		return err
	})
	c.Put(learner, "by the new member", "x")
	if got, want := listedNames(c, learner), whole(c.Members...); got != want {
		t.Errorf("the new member lists %s, not %s", got, want)
	}
	_, err = client.MemberUpdate(within(t), id, []string{"http://" + c.Members[0].PeerAddress})
	mustRefuse(t, "the URL of another", err, rpctypes.ErrGRPCPeerURLExist)
	if r, err := client.MemberUpdate(within(t), id, []string{"http://" + fresh.PeerAddress, "http://127.0.0.1:1"}); err != nil || len(r.Members) != 4 {
		t.Errorf("updated: %v, %v", r, err)
	}
	c.Eventually("remove the new member", func(ctx context.Context) error {
		return servertest.RemoveMember(ctx, client, id)
	})
	select {
	case <-fresh.Done():
	case <-time.After(waitTimeout):
		t.Error("the removed member goes on")
	}
	_, err = client.MemberRemove(within(t), id)
	mustRefuse(t, "removed twice", err, rpctypes.ErrGRPCMemberNotFound)
	again, err := client.MemberAddAsLearner(within(t), []string{url})
	if err != nil || again.Member.ID == id {
		t.Errorf("a new member at the old URL: %v, %v", again, err)
	}
}

// TestMoveLeader checks that leadership can be transferred to a member, and not to an unknown one.
func TestMoveLeader(t *testing.T) { membertest.Virtual(t, testMoveLeader) }

func testMoveLeader(t *testing.T) {
	c := membertest.NewCluster(t, 3)
	c.Start(c.Members...)
	old := c.Leader()
	client := c.Client(old)
	_, err := client.MoveLeader(within(t), 7)
	mustRefuse(t, "to a stranger", err, rpctypes.ErrGRPCBadLeaderTransferee)
	to := c.Others(old)[1]
	if r, err := client.MoveLeader(within(t), to.ID()); err != nil || r.Header != nil {
		t.Fatalf("%v, %v", r, err)
	}
	if now := c.Leader(); now != to {
		t.Errorf("%s leads, not %s", now.Name, to.Name)
	}
	_, err = client.MoveLeader(within(t), old.ID())
	mustRefuse(t, "by who does not lead", err, rpctypes.ErrGRPCNotLeader)
}

// TestAlarmOfTheCluster checks that an alarm concerns the whole cluster: all members list it and
// refuse writes, and it can be cleared through any of them.
func TestAlarmOfTheCluster(t *testing.T) { membertest.Virtual(t, testAlarmOfTheCluster) }

func testAlarmOfTheCluster(t *testing.T) {
	c := membertest.NewCluster(t, 3)
	c.Start(c.Members...)
	id := c.Members[2].ID()
	alarm := func(action pb.AlarmRequest_AlarmAction) {
		t.Helper()
		r, err := pb.NewMaintenanceClient(c.Client(c.Members[0]).ActiveConnection()).Alarm(within(t),
			&pb.AlarmRequest{Action: action, MemberID: id, Alarm: pb.AlarmType_NOSPACE})
		if err != nil || len(r.Alarms) != 1 || r.Alarms[0].MemberID != id {
			t.Fatalf("%v, %v", r, err)
		}
	}
	alarm(pb.AlarmRequest_ACTIVATE)
	for _, m := range c.Members {
		client := c.Client(m)
		r, err := client.AlarmList(within(t))
		if err != nil || len(r.Alarms) != 1 || r.Alarms[0].MemberID != id {
			t.Errorf("%s lists %v, %v", m.Name, r, err)
		}
		_, err = client.Put(within(t), "k", "v")
		mustRefuse(t, "a put through "+m.Name, err, rpctypes.ErrGRPCNoSpace)
		if s, err := client.Status(within(t), m.ClientAddress); err != nil || len(s.Errors) != 1 || s.Errors[0] != fmt.Sprintf("memberID:%d alarm:NOSPACE", id) {
			t.Errorf("the status of %s is %v, %v", m.Name, s, err)
		}
		if code, body := askProbe(c, m, "/health"); code != 503 || !strings.Contains(body, "ALARM NOSPACE") {
			t.Errorf("the health of %s: %d %q", m.Name, code, body)
		}
		if code, body := askProbe(c, m, "/readyz"); code != 200 {
			t.Errorf("the readiness of %s: %d %q", m.Name, code, body)
		}
	}
	alarm(pb.AlarmRequest_DEACTIVATE)
	for _, m := range c.Members {
		c.Put(c.Client(m), "k", "v")
	}
}

// TestNoMajority checks a member without a majority. Streams and calls that require a leader must
// end with "no leader". Others must stay open or time out. The member must still answer
// serializable reads, and report that it is unhealthy.
func TestNoMajority(t *testing.T) {
	membertest.RunVirtual(t, "default", func(t *testing.T) {
		testNoMajority(t, "etcdserver: this member is unhealthy", "context deadline exceeded")
	})
	membertest.RunVirtual(t, "as etcd", func(t *testing.T) {
		testNoMajority(t, "etcdserver: no leader", "etcdserver: request timed out", "--turn-clients-away=false")
	})
}

func testNoMajority(t *testing.T, streamEnds, writeFails string, flags ...string) {
	c := membertest.NewCluster(t, 3, flags...)
	c.Start(c.Members...)
	last := c.Leader() // a leader must notice this too
	client := c.Client(last)
	c.Put(client, "k", "v")
	grant, err := client.Grant(within(t), 600)
	if err != nil {
		t.Fatal(err)
	}
	led := clientv3.WithRequireLeader(within(t))
	leases := pb.NewLeaseClient(client.ActiveConnection())
	alive, err := leases.LeaseKeepAlive(led)
	if err != nil {
		t.Fatal(err)
	}
	if err := alive.Send(&pb.LeaseKeepAliveRequest{ID: int64(grant.ID)}); err != nil {
		t.Fatal(err)
	}
	if r, err := alive.Recv(); err != nil || r.TTL != 600 {
		t.Fatalf("%v, %v", r, err)
	}
	watches := client.Watch(led, "k")
	stays := client.Watch(within(t), "k", clientv3.WithRev(1))
	if r := <-stays; r.Err() != nil || len(r.Events) != 1 {
		t.Fatalf("the history is %v", r)
	}
	for _, m := range c.Others(last) {
		m.Kill()
	}
	if _, err := alive.Recv(); !strings.HasPrefix(rpctypes.ErrorDesc(err), streamEnds) {
		t.Errorf("the keep-alives end with %v", err)
	}
	for r := range watches {
		if err := r.Err(); err != nil {
			mustRefuse(t, "the watch that wants a leader", err, rpctypes.ErrNoLeader)
			break
		}
	}
	_, err = client.Get(led, "k", clientv3.WithSerializable())
	mustRefuse(t, "a call that wants a leader", err, rpctypes.ErrGRPCNoLeader)
	if r, err := client.Get(within(t), "k", clientv3.WithSerializable()); err != nil || len(r.Kvs) != 1 {
		t.Errorf("a serializable read: %v, %v", r, err)
	}
	if r, err := client.MemberList(within(t), clientv3.WithSerializable()); err != nil || len(r.Members) != 3 {
		t.Errorf("the members: %v, %v", r, err)
	}
	if s, err := client.Status(within(t), last.ClientAddress); err != nil || s.Leader != 0 || len(s.Errors) != 1 || s.Errors[0] != "etcdserver: no leader" {
		t.Errorf("the status: %v, %v", s, err)
	}
	if code, body := askProbe(c, last, "/health"); code != 503 || !strings.Contains(body, "RAFT NO LEADER") {
		t.Errorf("the health: %d %q", code, body)
	}
	if code, body := askProbe(c, last, "/livez"); code != 200 {
		t.Errorf("whether it lives: %d %q", code, body)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	if _, err := client.Put(ctx, "k", "w"); err == nil || !strings.HasPrefix(rpctypes.ErrorDesc(err), writeFails) {
		t.Errorf("a write: %v", err)
	}
	select {
	case r := <-stays:
		t.Errorf("the watch that does not want a leader says %v", r)
	default:
	}
}

// Every member knows a lease as soon as it has been granted through any member, for TimeToLive
// and for keep-alives.
func TestLeaseThroughEveryMember(t *testing.T) { membertest.Virtual(t, testLeaseThroughEveryMember) }

func testLeaseThroughEveryMember(t *testing.T) {
	c := membertest.NewCluster(t, 3)
	c.Start(c.Members...)
	var clients []*clientv3.Client
	for _, m := range c.Members {
		clients = append(clients, c.Client(m))
		c.Put(clients[len(clients)-1], "warm", m.Name)
	}
	for i := range 30 {
		grant, err := clients[i%3].Grant(within(t), 600)
		if err != nil {
			t.Fatal(err)
		}
		for _, client := range clients {
			if r, err := client.TimeToLive(within(t), grant.ID); err != nil || r.TTL < 590 || r.GrantedTTL != 600 {
				t.Fatalf("the time of a lease granted a moment ago: %v, %v", r, err)
			}
			if r, err := client.KeepAliveOnce(within(t), grant.ID); err != nil || r.TTL != 600 {
				t.Fatalf("a keep-alive of a lease granted a moment ago: %v, %v", r, err)
			}
		}
	}
	if _, err := clients[1].KeepAliveOnce(within(t), 12345); !errors.Is(err, rpctypes.ErrLeaseNotFound) {
		t.Errorf("a keep-alive of no lease: %v", err)
	}
	if r, err := clients[2].TimeToLive(within(t), 12345); err != nil || r.TTL != -1 {
		t.Errorf("the time of no lease: %v, %v", r, err)
	}
}

// TestCatchUpUnderWrites checks that a new member catches up even if more data is written during
// its snapshot than the log normally keeps.
func TestCatchUpUnderWrites(t *testing.T) { membertest.Virtual(t, testCatchUpUnderWrites) }

func testCatchUpUnderWrites(t *testing.T) {
	c := membertest.NewCluster(t, 1)
	first := c.Members[0]
	first.Options.Sizes = wiring.Sizes{SegmentBytes: 128 << 10, MemTableBytes: 1 << 20, FlushLogBytes: 256 << 10, KeepLogBytes: 1 << 20}
	c.Configure(first, membertest.InitialCluster(first), "--snapshot-rate-bytes=4MiB", "--snapshot-catchup-entries=1")
	c.Start(first)
	client := c.Client(first)
	value := make([]byte, 100_000)
	random := rand.NewChaCha8([32]byte{})
	for i := range 120 {
		_, _ = random.Read(value) // it never fails
		c.Put(client, fmt.Sprint("key", i), string(value))
	}
	second := c.Add("m2")
	c.Configure(second, membertest.InitialCluster(c.Members...), "--initial-cluster-state=existing")
	c.Eventually("add a member", func(ctx context.Context) error {
		_, err := client.MemberAddAsLearner(ctx, []string{"http://" + second.PeerAddress})
		return err
	})
	second.Launch()
	other := c.Client(second)
	least := int64(math.MaxInt64)
	for deadline := time.Now().Add(waitTimeout); least > 2; time.Sleep(70 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("it was never less than %d writes behind", least)
		}
		r, err := client.Put(within(t), "again and again", string(value))
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		if s, err := other.Status(ctx, "http://"+second.ClientAddress); err == nil {
			least = min(least, r.Header.Revision-s.Header.Revision)
		}
		cancel()
	}
}

// TestJoinWithALargeValue checks that a new member can receive every value that the members accept.
func TestJoinWithALargeValue(t *testing.T) { membertest.Virtual(t, testJoinWithALargeValue) }

func testJoinWithALargeValue(t *testing.T) {
	if testing.Short() {
		t.Skip("it sends 17 MiB")
	}
	c := membertest.NewCluster(t, 1)
	first := c.Members[0]
	c.Configure(first, membertest.InitialCluster(first), "--max-request-bytes=32MiB")
	c.Start(first)
	client, err := membertest.Connect(t, clientv3.Config{Endpoints: []string{"http://" + first.ClientAddress}, MaxCallSendMsgSize: 64 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if _, err := client.Put(within(t), "large", string(make([]byte, 17<<20))); err != nil {
		t.Fatal(err)
	}
	second := c.Add("m2")
	c.Configure(second, membertest.InitialCluster(c.Members...), "--initial-cluster-state=existing", "--max-request-bytes=32MiB")
	c.Eventually("add a member", func(ctx context.Context) error {
		_, err := client.MemberAddAsLearner(ctx, []string{"http://" + second.PeerAddress})
		return err
	})
	c.Start(second)
}
