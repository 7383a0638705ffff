package daemon_test

import (
	"context"
	"errors"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"holdfast/internal/testkit/membertest"
)

// laggingMember is a follower in a cluster with the users root and former, who both have the root role.
type laggingMember struct {
	conn     *grpc.ClientConn
	atLeader pb.AuthClient
	login    func(name string) context.Context // at the leader
	lag      func()                            // from now on, the leader's messages take 200 ms
}

func newLaggingMember(t *testing.T, flags ...string) laggingMember {
	c := membertest.StartCluster(t, 3, flags...)
	leader := c.Leader()
	follower, admin := c.Others(leader)[0], c.Client(leader)
	for _, name := range []string{"root", "former"} {
		_, addErr := admin.UserAdd(t.Context(), name, "p")
		if _, err := admin.UserGrantRole(t.Context(), name, "root"); err != nil {
			t.Fatal(addErr, err)
		}
	}
	if _, err := admin.AuthEnable(t.Context()); err != nil {
		t.Fatal(err)
	}
	return laggingMember{
		conn:     c.Client(follower).ActiveConnection(),
		atLeader: pb.NewAuthClient(admin.ActiveConnection()),
		login: func(name string) context.Context {
			r, err := admin.Authenticate(t.Context(), name, "p")
			if err != nil {
				t.Fatal(err)
			}
			return metadata.AppendToOutgoingContext(t.Context(), rpctypes.TokenFieldNameGRPC, r.Token)
		},
		lag: func() { c.Net.Delay(leader.Host, follower.Host, 200*time.Millisecond) },
	}
}

// Streams with a token that a member does not know yet wait in order, and delay no other call of their connection.
func TestWaitingStreamsBlockNobody(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		m := newLaggingMember(t)
		known := m.login("root")
		m.lag()
		unknown := m.login("root")
		watches, watchErr := pb.NewWatchClient(m.conn).Watch(unknown)
		renewals, err := pb.NewLeaseClient(m.conn).LeaseKeepAlive(unknown)
		for id := int64(1); id <= 3 && err == nil && watchErr == nil; id++ {
			create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k"), WatchId: id}}
			watchErr, err = watches.Send(&pb.WatchRequest{RequestUnion: create}), renewals.Send(&pb.LeaseKeepAliveRequest{ID: id})
		}
		began := time.Now()
		_, readErr := pb.NewKVClient(m.conn).Range(known, &pb.RangeRequest{Key: []byte("k"), Serializable: true})
		if err := errors.Join(watchErr, err, readErr); err != nil || time.Since(began) > 20*time.Millisecond {
			t.Fatalf("a read beside the streams takes %v: %v", time.Since(began), err)
		}
		for id := int64(1); id <= 3; id++ {
			if r, err := watches.Recv(); err != nil || r.Canceled || r.WatchId != id {
				t.Errorf("watch %d: %v, %v", id, r, err)
			}
			if r, err := renewals.Recv(); err != nil || r.ID != id {
				t.Errorf("renewal %d: %v, %v", id, r, err)
			}
		}
	})
}

// A deleted user can neither change the members nor make a linearizable read at a member that still knows that user.
func TestDeletedUserAtLaggingMember(t *testing.T) {
	for method, request := range map[string]any{
		"Cluster/MemberAdd":     &pb.MemberAddRequest{PeerURLs: []string{"http://127.0.0.1:1"}, IsLearner: true},
		"Cluster/MemberList":    &pb.MemberListRequest{Linearizable: true},
		"Maintenance/Alarm":     &pb.AlarmRequest{},
		"Lease/LeaseLeases":     &pb.LeaseLeasesRequest{},
		"Lease/LeaseTimeToLive": &pb.LeaseTimeToLiveRequest{ID: 1},
	} {
		membertest.RunVirtual(t, method, func(t *testing.T) {
			m := newLaggingMember(t)
			former, root := m.login("former"), m.login("root")
			m.lag()
			if _, err := m.atLeader.UserDelete(root, &pb.AuthUserDeleteRequest{Name: "former"}); err != nil {
				t.Fatal(err)
			}
			err := m.conn.Invoke(former, "/etcdserverpb."+method, request, new(pb.DefragmentResponse))
			if !errors.Is(err, rpctypes.ErrGRPCInvalidAuthToken) {
				t.Errorf("the call ends with %v", err)
			}
		})
	}
}

// A linearizable read takes one round trip, even if the member has asked again before the answer comes.
func TestReadOverASlowLink(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.StartCluster(t, 3, "--election-timeout=5000")
		leader := c.Leader()
		follower := c.Others(leader)[0]
		c.Net.Delay(follower.Host, leader.Host, 800*time.Millisecond)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := c.Client(follower).Get(ctx, "k"); err != nil {
			t.Error(err)
		}
	})
}
