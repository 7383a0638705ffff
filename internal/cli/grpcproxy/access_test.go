package grpcproxy

import (
	"context"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/testkit/servertest"
)

// When access changes, clientv3 resumes the watchers that are still permitted, misses no event, and gets the reason for
// the others. A client that does not resume sees its stream fail. That holds at a member and through the proxy.
func TestWatchesResumeAfterAccessChanges(t *testing.T) {
	for _, way := range []string{"member", "proxy"} {
		t.Run(way, func(t *testing.T) {
			member := servertest.Start(t, "--bcrypt-cost=4").Endpoint()
			endpoint := member
			if way == "proxy" {
				endpoint = launch(t, "--endpoints="+member)
			}
			watchesResume(t, member, endpoint)
		})
	}
}

func watchesResume(t *testing.T, member, endpoint string) {
	ctx, cancel := context.WithTimeout(t.Context(), servertest.WaitTimeout)
	defer cancel()
	do := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	as := func(endpoint, name string) *clientv3.Client {
		config := clientv3.Config{Endpoints: []string{endpoint}, Username: name, Password: "p", Logger: zap.NewNop()}
		c := must[*clientv3.Client](t)(clientv3.New(config))
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	root := dial(t, member)
	for _, name := range []string{"root", "alice", "bob"} {
		do(root.UserAdd(ctx, name, "p"))
		do(root.RoleAdd(ctx, name))
		do(root.UserGrantRole(ctx, name, name))
	}
	alice, watches := as(endpoint, "alice"), map[string]clientv3.WatchChan{}
	for _, key := range []string{"kept", "lost"} {
		do(root.RoleGrantPermission(ctx, "alice", key, "", clientv3.PermissionType(clientv3.PermRead)))
		watches[key] = alice.Watch(ctx, key)
	}
	next := func(key string) clientv3.WatchResponse {
		for r := range watches[key] {
			if !r.IsProgressNotify() {
				return r
			}
		}
		return clientv3.WatchResponse{}
	}
	// compact removes the revisions at which the watchers would resume.
	compact := func() {
		t.Helper()
		do(root.Put(ctx, "other", ""))
		do(root.Compact(ctx, must[*clientv3.PutResponse](t)(root.Put(ctx, "other", "")).Header.Revision))
	}
	deliversOn := func(key, value string) {
		t.Helper()
		do(root.Put(ctx, key, value))
		if r := next(key); len(r.Events) != 1 || string(r.Events[0].Kv.Value) != value {
			t.Fatalf("%s: the permitted watch of %q gets %v, %v", value, key, r.Events, r.Err())
		}
	}
	delivers := func(value string) {
		t.Helper()
		deliversOn("kept", value)
	}
	// clientv3 resumes one watcher after the other. A compaction in between would rightly end the second.
	bothDeliver := func(value string) {
		t.Helper()
		deliversOn("kept", value)
		deliversOn("lost", value)
	}
	ends := func(key string, reason error) {
		t.Helper()
		if r := next(key); r.Err() == nil || !strings.Contains(r.Err().Error(), reason.Error()) {
			t.Fatalf("the watch of %q gets %v, %v, want %v", key, r.Events, r.Err(), reason)
		}
	}

	compact()
	do(root.AuthEnable(ctx))
	root = as(member, "root")
	bothDeliver("after authentication is enabled")
	compact()
	do(root.UserChangePassword(ctx, "alice", "p"))
	bothDeliver("after the password is set again")
	do(root.RoleRevokePermission(ctx, "alice", "lost", ""))
	delivers("after a revocation")
	compact()
	do(root.Put(ctx, "lost", "secret"))
	ends("lost", rpctypes.ErrPermissionDenied)
	delivers("after the other watch has ended")

	plain := must[pb.Watch_WatchClient](t)(pb.NewWatchClient(alice.ActiveConnection()).Watch(ctx))
	create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("kept")}}
	do(nil, plain.Send(&pb.WatchRequest{RequestUnion: create}))
	do(plain.Recv())
	// Another user watches the same key, and must not share the watch (P3).
	do(root.UserGrantRole(ctx, "bob", "alice"))
	other := must[pb.Watch_WatchClient](t)(pb.NewWatchClient(as(endpoint, "bob").ActiveConnection()).Watch(ctx))
	do(nil, other.Send(&pb.WatchRequest{RequestUnion: create}))
	do(other.Recv())
	do(root.UserDelete(ctx, "bob"))
	delivers("after another user's deletion")
	if r, err := other.Recv(); status.Code(err) != codes.Unavailable {
		t.Errorf("the stream of the other user gets %v, %v", r, err)
	}
	do(plain.Recv())

	do(root.UserDelete(ctx, "alice"))
	ends("kept", rpctypes.ErrAuthFailed)
	if r, err := plain.Recv(); status.Code(err) != codes.Unavailable {
		t.Errorf("the stream of a deleted user gets %v, %v", r, err)
	}
}
