package server

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"holdfast/internal/api/access"
	"holdfast/internal/api/rpcerror"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
	"holdfast/internal/storage/store"
	"holdfast/internal/testkit/memnet"
)

// slowBackups is a member whose backups never begin.
type slowBackups struct{ *appliedNode }

func (n slowBackups) WithStore(do func(*store.DB) error) error { return do(n.machine.DB()) }

func (n slowBackups) Propose(ctx context.Context, c command.Command) (machine.Reply, error) {
	if c.Kind != command.KindBackupMark {
		return n.appliedNode.Propose(ctx, c)
	}
	<-ctx.Done()
	return machine.Reply{}, ctx.Err()
}

// withoutPermit are the streams that do not end with their caller's rights, with the reasons.
var withoutPermit = map[string]string{
	"/grpc.health.v1.Health/Watch": "it is public",
}

// outlivesRevocation are the streams that a revocation alone does not end, with the reasons.
var outlivesRevocation = map[string]string{
	"/etcdserverpb.Watch/Watch":          "it ends before an event: TestWatchEndsBeforeForbiddenEvent",
	"/etcdserverpb.Lease/LeaseKeepAlive": "each renewal is authorised, and nothing else is sent",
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
			if outlivesRevocation[m.full] != "" && strings.HasSuffix(name, "revoked") {
				continue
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
		if m.callKind() == watchStream && !errors.Is(err, errWatchAccess) ||
			m.callKind() != watchStream && !rpcerror.IsDenial(err) {
			t.Errorf("the call ends with %v", err)
		}
	case <-time.After(time.Second):
		t.Error("the call goes on")
	}
	synctest.Wait()
	everything := &pb.RangeRequest{Key: []byte("a/"), RangeEnd: []byte("a0")}
	if r, err := w.kv.Range(w.as("root"), everything); err != nil || len(r.Kvs) != 1 {
		t.Errorf("the call has left its key behind, or deleted the holder's: %v, %v", r.GetKvs(), err)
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
	if m.open != nil {
		// A stream handler notices its end only between two messages, so its first response is taken.
		_ = stream.RecvMsg(&pb.StatusRequest{})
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

// A campaign that meets the denial itself, before the periodic check, ends with the same code.
func TestCampaignEndsWithTheDenial(t *testing.T) {
	memnet.Virtual(t, func(t *testing.T) {
		w := newWorld(t, Options{}, permission(authpb.Permission_READWRITE, "a", "b"))
		w.put("a/1")
		ctx, ended := w.as("alice"), make(chan error, 1)
		go func() { ended <- callWithoutReading(ctx, w.server, w.server.byName[campaignMethod]) }()
		synctest.Wait()
		w.allowed("the loss", losses["password changed"](w, ""))
		_, err := w.kv.DeleteRange(w.as("root"), &pb.DeleteRangeRequest{Key: []byte("a/1")})
		w.allowed("the leader resigns", err)
		if err := <-ended; !rpcerror.IsDenial(err) {
			t.Errorf("the campaign ends with %v", err)
		}
	})
}

// expireTokens lets all tokens expire, and gives root a new one.
func (w *world) expireTokens() {
	w.t.Helper()
	w.node.pass(uint64(time.Hour))
	w.login("root", "root")
	_, err := w.kv.Range(w.as("alice"), &pb.RangeRequest{Key: []byte("a")})
	w.denied("a call with the old token", err, "invalid auth token")
}

// put writes keys as root, in one revision.
func (w *world) put(keys ...string) {
	w.t.Helper()
	var txn pb.TxnRequest
	for _, key := range keys {
		txn.Success = append(txn.Success, putOf(&pb.PutRequest{Key: []byte(key), Value: []byte("value of " + key)}))
	}
	_, err := w.kv.Txn(w.as("root"), &txn)
	w.allowed("put", err)
}

// An observer follows a failover after its token has expired.
func TestObserverOutlivesToken(t *testing.T) {
	w := newWorld(t, Options{}, permission(authpb.Permission_READ, "a", "b"))
	w.put("a/1")
	w.put("a/2")
	const observe = "/v3electionpb.Election/Observe"
	stream, err := w.conn.NewStream(w.as("alice"), &grpc.StreamDesc{ServerStreams: true}, observe)
	if err != nil {
		t.Fatal(err)
	}
	w.allowed("request", stream.SendMsg(requests[observe]))
	var leader pb.PutResponse // its second field is a key and value too
	w.allowed("the leader", stream.RecvMsg(&leader))
	w.expireTokens()
	_, err = w.kv.DeleteRange(w.as("root"), &pb.DeleteRangeRequest{Key: []byte("a/1")})
	w.allowed("delete", err)
	if err := stream.RecvMsg(&leader); err != nil || string(leader.PrevKv.GetKey()) != "a/2" {
		t.Errorf("after the failover the observer gets %v, %v", leader.PrevKv, err)
	}
}

// The requests of a stream work after its token has expired, even the first one. Until then they keep the token alive.
func TestRequestsOutliveToken(t *testing.T) {
	memnet.Virtual(t, func(t *testing.T) {
		w := newWorld(t, Options{}, permission(authpb.Permission_READWRITE, "a", "b"))
		renewals, err := pb.NewLeaseClient(w.conn).LeaseKeepAlive(w.as("alice"))
		w.allowed("keep-alive stream", err)
		watches, err := pb.NewWatchClient(w.conn).Watch(w.as("alice"))
		w.allowed("watch stream", err)
		renew := func() {
			t.Helper()
			w.allowed("request", renewals.Send(&pb.LeaseKeepAliveRequest{ID: 7}))
			_, err := renewals.Recv()
			w.allowed("renewal", err)
		}
		for range 10 {
			renew()
			w.node.pass(uint64(time.Minute))
		}
		_, err = w.kv.Range(w.as("alice"), &pb.RangeRequest{Key: []byte("a")})
		w.allowed("the token after two of its TTLs", err)

		w.expireTokens()
		renew()
		for key, allowed := range map[string]bool{"a": true, "c": false} {
			w.allowed("request", watches.Send(createRequest(key, "")))
			if r, err := watches.Recv(); err != nil || r.Canceled == allowed {
				t.Errorf("the watch of %q gets %v, %v", key, r, err)
			}
		}
	})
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
