package daemon_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"holdfast/internal/cluster/health"
	"holdfast/internal/testkit/membertest"
)

// These tests hold that a member with a bad disk delays the clients of the other members only briefly.

// fillUp makes a follower of startWithDisks stop taking entries.
func fillUp(c *membertest.Cluster, m *membertest.Member, writer *clientv3.Client) {
	setRoom(0, m)
	c.Put(writer, "other", strings.Repeat("x", 300_000))
	time.Sleep(time.Second)
	if state := healthOf(m); state.Fault != health.DiskFull || !state.TurnsAway {
		c.T.Fatalf("the full member has %+v", state)
	}
}

// besideBadDisk runs a test with clients that have the given number of endpoints, of which one has a bad disk.
func besideBadDisk(t *testing.T, endpoints int, password bool, test func(*testing.T, func() *clientv3.Client)) {
	for _, fault := range []string{"full", "stalled"} {
		if leftOut(fault, "stalled") {
			continue
		}
		membertest.RunVirtual(t, fmt.Sprint(fault, " ", endpoints, " ", password), func(t *testing.T) {
			c := startWithDisks(t)
			leader := c.Leader()
			members := append([]*membertest.Member{leader}, c.Others(leader)...)
			var user clientv3.Config
			if password {
				user = enableUser(c, t)
			}
			if writer := connectAs(t, user, leader); fault == "full" {
				fillUp(c, members[1], writer)
			} else {
				members[1].StallDisk()
				defer members[1].ResumeDisk()
				c.Put(writer, "other", "")
				time.Sleep(2 * time.Second)
			}
			test(t, func() *clientv3.Client { return connectAs(t, user, members[:endpoints]...) })
		})
	}
}

// Sessions that begin during the fault go on, although the unhealthy member cannot know their tokens.
func TestNewSessionsBesideBadDisk(t *testing.T) {
	for _, endpoints := range []int{2, 3} {
		besideBadDisk(t, endpoints, true, func(t *testing.T, connect func() *clientv3.Client) {
			ctx, stop := context.WithTimeout(t.Context(), 15*time.Second)
			defer stop()
			var sessions sync.WaitGroup
			for range 8 {
				client := connect()
				sessions.Go(func() { holdSession(ctx, t, client) })
				time.Sleep(200 * time.Millisecond)
			}
			sessions.Wait()
		})
	}
}

// A stalled member renews for a new token exactly what the leader allows, even before it has noticed its fault. It does
// not reject the watch of such a token either.
func TestNewTokenAtStalledMember(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c, must := startFaultyCluster(t), mustSucceed(t)
		enableUser(c.Cluster, t)
		root := connectAs(t, clientv3.Config{Username: "root", Password: "secret"}, c.leader)
		c.follower.StallDisk()
		must(root.UserAdd(t.Context(), "guest", "secret"))
		lease, err := root.Grant(t.Context(), 60)
		must(lease, err)
		must(root.Put(t.Context(), "key", "", clientv3.WithLease(lease.ID)))
		conn := unknownClient(t, c.follower)
		as := func(user string) context.Context {
			token := "wrong"
			if r, err := root.Authenticate(t.Context(), user, "secret"); err == nil {
				token = r.Token
			}
			return metadata.AppendToOutgoingContext(t.Context(), rpctypes.TokenFieldNameGRPC, token)
		}
		asGo := metadata.AppendToOutgoingContext(as("app"), rpctypes.MetadataClientAPIVersionKey, "3.7")
		watch, err := pb.NewWatchClient(conn).Watch(asGo)
		must(watch, err)
		create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("key")}}
		_ = watch.Send(&pb.WatchRequest{RequestUnion: create}) // Recv has the error
		for _, user := range []string{"app", "guest", "nobody"} {
			stream, err := pb.NewLeaseClient(conn).LeaseKeepAlive(as(user))
			must(stream, err)
			_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(lease.ID)})
			if r, err := stream.Recv(); (r.GetTTL() == 60) != (user == "app") {
				t.Errorf("%s gets %v, %v", user, r, err)
			}
		}
		if r, err := watch.Recv(); status.Code(err) != codes.Unavailable {
			t.Errorf("the watch gets %v, %v", r, err)
		}
	})
}

// Each of many short watches gets its event within 3 s, although they look like one watch that keeps returning.
func TestShortWatchesBesideBadDisk(t *testing.T) {
	test := func(t *testing.T, connect func() *clientv3.Client) {
		client := connect()
		put, err := client.Put(t.Context(), "key", "")
		mustSucceed(t)(put, err)
		for i := range 40 {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			r := <-client.Watch(ctx, "key", clientv3.WithRev(put.Header.Revision))
			if cancel(); len(r.Events) == 0 {
				t.Fatalf("watch %d gets %+v", i, r)
			}
			time.Sleep(30 * time.Millisecond)
		}
	}
	besideBadDisk(t, 3, false, test)
	besideBadDisk(t, 2, true, test)
}

// Two clients keep passing a concurrency.Mutex to each other.
func TestMutexBesideBadDisk(t *testing.T) {
	besideBadDisk(t, 3, false, func(t *testing.T, connect func() *clientv3.Client) {
		var clients sync.WaitGroup
		for range 2 {
			session, err := concurrency.NewSession(connect())
			mustSucceed(t)(session, err)
			clients.Go(func() {
				mutex := concurrency.NewMutex(session, "mutex")
				for i := 0; i < 40 && err == nil; i++ {
					ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
					if err = mutex.Lock(ctx); err == nil {
						time.Sleep(30 * time.Millisecond)
						err = mutex.Unlock(ctx)
					}
					cancel()
				}
				if err != nil {
					t.Error(err)
				}
			})
		}
		clients.Wait()
	})
}

// The watches of a client with one endpoint leave and return all through a fault. They miss no event and meet no
// compaction, wherever they are when the fault ends.
func TestReturningWatchesMissNoCompaction(t *testing.T) {
	followerFaults(t, func(t *testing.T, c *faultyCluster, endure func(time.Duration)) {
		writer := c.Client(c.leader)
		for round := range 4 {
			c.Put(writer, "key", "before")
			time.Sleep(2 * time.Second)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			watch := c.Client(c.follower).Watch(ctx, "key", clientv3.WithPrevKV())
			time.AfterFunc(3*time.Second, func() {
				c.Put(writer, "key", "during")
				c.compact(t)
			})
			endure(5*time.Second + time.Duration(round)*300*time.Millisecond)
			for value := ""; value != "during"; {
				r := <-watch
				if len(r.Events) == 0 {
					t.Fatalf("in round %d, the watch gets %+v", round, r)
				}
				value = string(r.Events[len(r.Events)-1].Kv.Value)
			}
			cancel()
		}
	})
}

// A member whose disk stays full ends the calls that wait for a lock or an election, and frees their places. It does
// not slow a client that polls.
func TestFullDiskEndsWaitingCalls(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c, must := startWithDisks(t), mustSucceed(t)
		leader := c.Leader()
		full, client := c.Others(leader)[0], c.Client(leader)
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		// etcd's API module lacks these requests, so another message with the same fields stands in.
		acquire := func(at *membertest.Member, method string, lease int64) error {
			request := &mvccpb.KeyValue{Key: []byte(method), CreateRevision: lease}
			return unknownClient(t, at).Invoke(ctx, method, request, new(pb.PutRequest))
		}
		expectEnd := func(what string, err error) {
			if status.Code(err) != codes.Unavailable || health.IsRefusal(err.Error()) {
				t.Errorf("%s ends with %v", what, err)
			}
		}
		for id := range int64(3) {
			must(clientv3.RetryLeaseClient(client).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: id + 1, TTL: 600}))
		}
		var calls sync.WaitGroup
		for _, method := range []string{"/v3lockpb.Lock/Lock", "/v3electionpb.Election/Campaign"} {
			must(nil, acquire(leader, method, 1))
			calls.Go(func() { expectEnd(method, acquire(full, method, 2)) })
			time.Sleep(100 * time.Millisecond)
			calls.Go(func() {
				if err := acquire(leader, method, 3); err != nil {
					t.Errorf("%s at a healthy member: %v", method, err)
				}
			})
		}
		streams := &grpc.StreamDesc{ServerStreams: true}
		observer, err := unknownClient(t, full).NewStream(ctx, streams, "/v3electionpb.Election/Observe")
		must(observer, err)
		must(nil, observer.SendMsg(&mvccpb.KeyValue{Key: []byte("vacant")}))
		fillUp(c, full, client)
		must(client.Revoke(ctx, 1))
		released := time.Now()
		if calls.Wait(); time.Since(released) > time.Second {
			t.Errorf("the lock and the election are passed on after %v", time.Since(released))
		}
		expectEnd("Observe", observer.RecvMsg(new(pb.PutRequest)))

		poller, began := c.Client(c.Members...), time.Now()
		for range 200 {
			must(poller.Get(t.Context(), "key"))
		}
		if took := time.Since(began); took > 6*time.Second {
			t.Errorf("200 reads of one key take %v", took)
		}
	})
}
