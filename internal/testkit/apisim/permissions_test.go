package apisim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// enableAuth adds the users root and app, each with a role of its name. It returns a context with root's token.
func (r *run) enableAuth() context.Context {
	ctx, users := r.T.Context(), pb.NewAuthClient(r.conns[0])
	var err error
	for _, name := range []string{"root", "app"} {
		err = errors.Join(err,
			errorOf(users.UserAdd(ctx, &pb.AuthUserAddRequest{Name: name, Password: "p"})),
			errorOf(users.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: name})),
			errorOf(users.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: name, Role: name})))
	}
	var root context.Context
	if err = errors.Join(err, errorOf(users.AuthEnable(ctx, &pb.AuthEnableRequest{})), login("root", &root)(ctx, r.conns[0])); err != nil {
		r.T.Fatal(err)
	}
	return root
}

// login returns a call that sets session to a context with a new token.
func login(name string, session *context.Context) call {
	return func(ctx context.Context, conn *grpc.ClientConn) error {
		r, err := pb.NewAuthClient(conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: name, Password: "p"})
		*session = metadata.AppendToOutgoingContext(context.Background(), rpctypes.TokenFieldNameGRPC, r.GetToken())
		return err
	}
}

// changePermissions grants and revokes permissions, and at last disables authentication. It tries each change at all
// members as soon as it is acknowledged (A4).
func (c *client) changePermissions() {
	var key []byte
	var lease int64
	var app context.Context
	for round := 0; c.active() && time.Since(c.began) < faultTime*4/5; round++ {
		key, lease = fmt.Append(nil, "private/", round), c.grant()
		c.retry(func(ctx context.Context, conn *grpc.ClientConn) error {
			return errorOf(pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: key, Lease: lease}))
		})
		time.Sleep(c.between(0, 700))
		if round%3 == 0 {
			c.retry(login("app", &app))
		}
		attempts := c.retry(func(ctx context.Context, conn *grpc.ClientConn) error {
			permission := &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: key}
			return errorOf(pb.NewAuthClient(conn).RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: "app", Perm: permission}))
		})
		c.useKey(app, key, lease, true)
		if attempts > 1 {
			continue // an earlier attempt may still be applied after a revocation
		}
		time.Sleep(c.between(0, 700))
		if c.try(time.Second, func(ctx context.Context, conn *grpc.ClientConn) error {
			return errorOf(pb.NewAuthClient(conn).RoleRevokePermission(ctx, &pb.AuthRoleRevokePermissionRequest{Role: "app", Key: key}))
		}) == nil {
			c.useKey(app, key, lease, false)
		}
	}
	c.retry(func(ctx context.Context, conn *grpc.ClientConn) error {
		return errorOf(pb.NewAuthClient(conn).AuthDisable(ctx, &pb.AuthDisableRequest{}))
	})
	c.useKey(context.Background(), key, lease, true)
}

// useKey makes each kind of call for a key and its lease at every member. A call may also fail because of a fault.
func (c *client) useKey(user context.Context, key []byte, lease int64, allowed bool) {
	read := &pb.RangeRequest{Key: key}
	c.atAll(user, 3*time.Second, func(ctx context.Context, conn *grpc.ClientConn) {
		kv, leases := pb.NewKVClient(conn), pb.NewLeaseClient(conn)
		calls := map[string]func() error{
			"Put":   func() error { return errorOf(kv.Put(ctx, &pb.PutRequest{Key: key, Lease: lease})) },
			"Range": func() error { return errorOf(kv.Range(ctx, read)) },
			"Txn": func() error {
				return errorOf(kv.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: read}}}}))
			},
			"TimeToLive": func() error {
				return errorOf(leases.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: lease, Keys: true}))
			},
		}
		if allowed { // a grant needs no permission, and a renewal is allowed by the member's own state, as in etcd
			calls["LeaseGrant"] = func() error { return errorOf(leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 600})) }
			calls["KeepAlive"] = func() error { return errorOf(keepAlive(ctx, leases, lease)) }
		}
		var group sync.WaitGroup
		for name, do := range calls {
			group.Go(func() {
				err := do()
				denied := errors.Is(err, rpctypes.ErrGRPCPermissionDenied) || errors.Is(err, rpctypes.ErrGRPCInvalidAuthToken) ||
					errors.Is(err, rpctypes.ErrGRPCUserEmpty) || err == io.EOF
				if err == nil || denied {
					c.check("permission", denied != allowed, "A4: %s of %s at %s: allowed is %v, and the error %v", name, key, conn.Target(), allowed, err)
				}
			})
		}
		group.Wait()
	})
}
