package browseapi_test

import (
	"context"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"holdfast/internal/testkit/membertest"
	"holdfast/internal/testkit/servertest"
)

// world is a member with authentication, the keys a, b and c, and three users. alice has the role r, and bob has none.
type world struct {
	t      *testing.T
	conn   *grpc.ClientConn
	kv     pb.KVClient
	tokens map[string]string // by user
}

// newWorld returns a world whose role r has these permissions.
func newWorld(t *testing.T, permissions ...*authpb.Permission) *world {
	t.Helper()
	cluster := membertest.StartCluster(t, 1, "--bcrypt-cost=4")
	conn := cluster.Client(cluster.Members...).ActiveConnection()
	w := &world{t: t, conn: conn, kv: pb.NewKVClient(conn), tokens: map[string]string{}}
	ctx, users, names := servertest.Within(t), pb.NewAuthClient(conn), []string{"root", "alice", "bob"}
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range names {
		must(users.UserAdd(ctx, &pb.AuthUserAddRequest{Name: name, Password: name}))
	}
	must(users.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}))
	must(users.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: "r"}))
	must(users.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: "alice", Role: "r"}))
	for _, p := range permissions {
		must(users.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: p}))
	}
	for _, key := range []string{"a", "b", "c"} {
		must(w.kv.Put(ctx, &pb.PutRequest{Key: []byte(key), Value: []byte("value of " + key)}))
	}
	must(users.AuthEnable(ctx, &pb.AuthEnableRequest{}))
	for _, name := range names {
		r, err := users.Authenticate(ctx, &pb.AuthenticateRequest{Name: name, Password: name})
		must(r, err)
		w.tokens[name] = r.Token
	}
	return w
}

// as returns the context of a user's calls.
func (w *world) as(name string) context.Context {
	return metadata.AppendToOutgoingContext(servertest.Within(w.t), "token", w.tokens[name])
}

func permission(t authpb.Permission_Type, key, end string) *authpb.Permission {
	return &authpb.Permission{PermType: t, Key: []byte(key), RangeEnd: []byte(end)}
}
