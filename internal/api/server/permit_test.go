package server

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/api/access"
	"holdfast/internal/cluster/node"
	"holdfast/internal/testkit/memnet"
)

// slowBackups is a member whose backups never begin.
type slowBackups struct{ *appliedNode }

func (slowBackups) Backup(ctx context.Context, _ *node.BackupPoint, _ bool) (*node.Backup, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// withoutPermit are the streams that do not end with their caller's rights, with the reasons.
var withoutPermit = map[string]string{
	"/etcdserverpb.Watch/Watch":          "open watches go on, as in etcd: TestWatchOutlivesRights",
	"/etcdserverpb.Lease/LeaseKeepAlive": "each request is authorised, and nothing else is sent",
	"/grpc.health.v1.Health/Watch":       "it is public",
}

// losses are the ways in which alice loses what she has by a role.
var losses = map[string]func(w *world, role string) error{
	"role revoked": func(w *world, role string) error {
		_, err := w.auth.UserRevokeRole(w.as("root"), &pb.AuthUserRevokeRoleRequest{Name: "alice", Role: role})
		return err
	},
	"permission revoked": func(w *world, _ string) error {
		_, err := w.auth.RoleRevokePermission(w.as("root"), &pb.AuthRoleRevokePermissionRequest{Role: "r", Key: []byte("a"), RangeEnd: []byte("b")})
		return err
	},
	"user deleted": func(w *world, _ string) error {
		_, err := w.auth.UserDelete(w.as("root"), &pb.AuthUserDeleteRequest{Name: "alice"})
		return err
	},
	"password changed": func(w *world, _ string) error {
		_, err := w.auth.UserChangePassword(w.as("root"), &pb.AuthUserChangePasswordRequest{Name: "alice", Password: "new"})
		return err
	},
}

// Every stream and every waiting call in the table of RPCs ends when its caller loses the right to
// it, even while the client reads nothing. It survives the end of its token and other changes.
func TestAccessEnds(t *testing.T) {
	s := newWithOwn(newFakeNode(t), Options{})
	if !s.byName["/v3lockpb.Lock/Lock"].waits || !s.byName["/v3electionpb.Election/Campaign"].waits {
		t.Error("Lock and Campaign wait for other clients")
	}
	for _, m := range s.methods {
		if m.kind == "unary" && !m.waits || withoutPermit[m.full] != "" {
			continue
		}
		for name, lose := range losses {
			if m.Policy == access.Admin && name == "permission revoked" {
				continue // the root role has no single permissions
			}
			if testing.Short() && name != "user deleted" {
				continue // every loss ends a call through the same goroutines
			}
			t.Run(m.name+"/"+name, func(t *testing.T) {
				memnet.Virtual(t, func(t *testing.T) { accessEnds(t, m, lose) })
			})
		}
	}
}

func accessEnds(t *testing.T, m *method, lose func(*world, string) error) {
	w := newWorld(t, Options{}, permission(authpb.Permission_READWRITE, "a", "b"))
	role := "r"
	if m.Policy == access.Admin {
		role = "root"
		_, err := w.auth.UserGrantRole(w.as("root"), &pb.AuthUserGrantRoleRequest{User: "alice", Role: role})
		w.allowed("grant", err)
	}
	_, err := w.kv.Put(w.as("root"), &pb.PutRequest{Key: []byte("a/1")}) // holds the lock and leads the election
	w.allowed("put", err)
	s := newWithOwn(slowBackups{w.node}, Options{Snapshot: func(ctx context.Context) (SnapshotFile, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}})
	ctx, cancel := context.WithCancel(context.WithoutCancel(w.as("alice")))
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- callWithoutReading(ctx, s, m) }()

	if synctest.Wait(); len(ended) > 0 {
		t.Fatalf("the call has ended by itself: %v", <-ended)
	}
	_, err = w.auth.RoleGrantPermission(w.as("root"), &pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: permission(authpb.Permission_READ, "a1", "")})
	w.allowed("another permission", err)
	_, err = w.auth.UserDelete(w.as("root"), &pb.AuthUserDeleteRequest{Name: "bob"})
	w.allowed("another user", err)
	w.node.pass(uint64(time.Hour))
	w.login("root", "root")
	time.Sleep(time.Second) // the permits are checked several times
	if len(ended) > 0 {
		t.Fatalf("the call ends with its token, or with changes for others: %v", <-ended)
	}

	w.allowed("the loss", lose(w, role))
	select {
	case err := <-ended:
		// A handler that authorises again by itself may be first, and finds that the token has expired.
		if code := status.Code(err); code != codes.PermissionDenied && code != codes.Unauthenticated && !strings.Contains(err.Error(), "invalid auth token") {
			t.Errorf("the call ends with %v", err)
		}
	case <-time.After(time.Second):
		t.Error("the call goes on")
	}
}

// callWithoutReading calls a method with its entry in requests, and returns the error with which the
// server ends the call.
func callWithoutReading(ctx context.Context, s *Server, m *method) error {
	if m.kind == "unary" {
		return s.Local().Invoke(ctx, m.full, requests[m.full], &pb.StatusRequest{})
	}
	stream, err := s.Local().NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, m.full)
	if err != nil {
		return err
	}
	if err := stream.SendMsg(requests[m.full]); err != nil {
		return err
	}
	<-stream.(*clientEnd).ended
	return stream.(*clientEnd).err
}

// An observer gets no value that was written after it has lost the permission.
func TestNothingIsSentAfterTheLoss(t *testing.T) {
	w := newWorld(t, Options{}, permission(authpb.Permission_READ, "a", "b"))
	put := func() {
		_, err := w.kv.Put(w.as("root"), &pb.PutRequest{Key: []byte("a/1")})
		w.allowed("put", err)
	}
	put()
	const observe = "/v3electionpb.Election/Observe"
	stream, err := w.conn.NewStream(w.as("alice"), &grpc.StreamDesc{ServerStreams: true}, observe)
	if err != nil {
		t.Fatal(err)
	}
	w.allowed("request", stream.SendMsg(requests[observe]))
	w.allowed("the leader", stream.RecvMsg(&pb.StatusRequest{}))
	w.allowed("the loss", losses["role revoked"](w, "r"))
	put()
	w.denied("the next value", stream.RecvMsg(&pb.StatusRequest{}), "permission denied")
}

// An open watch goes on, as in etcd.
func TestWatchOutlivesRights(t *testing.T) {
	for name, lose := range losses {
		w := newWorld(t, Options{}, permission(authpb.Permission_READ, "a", "b"))
		stream, err := pb.NewWatchClient(w.conn).Watch(w.as("alice"))
		if err != nil {
			t.Fatal(err)
		}
		w.allowed("request", stream.SendMsg(requests[pb.Watch_Watch_FullMethodName]))
		_, err = stream.Recv()
		w.allowed("creation", err)
		w.allowed(name, lose(w, "r"))
		_, err = w.kv.Put(w.as("root"), &pb.PutRequest{Key: []byte("a")})
		w.allowed("put", err)
		if r, err := stream.Recv(); err != nil || len(r.Events) != 1 {
			t.Errorf("%s: the watch gets %v, %v", name, r, err)
		}
	}
}

// A permit that was given without authentication is lost when authentication is enabled.
func TestPermitEndsWithEnabling(t *testing.T) {
	w := newWorld(t, Options{})
	_, err := w.auth.AuthDisable(w.as("root"), &pb.AuthDisableRequest{})
	w.allowed("disable", err)
	p, err := newWithOwn(w.node, Options{}).Access.PermitReading(timeout(t), []byte("a"), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	_, err = w.auth.AuthEnable(w.as(""), &pb.AuthEnableRequest{})
	w.allowed("enable", err)
	w.denied("the permit", p.Check(), "user name is empty")
}
