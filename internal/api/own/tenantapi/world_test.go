package tenantapi_test

import (
	"context"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/testkit/membertest"
)

// world is a cluster in virtual time with authentication. The password of each user is its name.
type world struct {
	*membertest.Cluster
	t       *testing.T
	ctx     context.Context
	root    *clientv3.Client
	tenants holdfastpb.TenantsClient
}

func newWorld(t *testing.T, members int, flags ...string) *world {
	w := &world{Cluster: membertest.StartCluster(t, members, flags...), t: t, ctx: t.Context()}
	w.enableAuth()
	return w
}

func (w *world) enableAuth() {
	client := w.Client(w.Members...)
	w.must(client.UserAdd(w.ctx, "root", "root"))
	w.must(client.UserGrantRole(w.ctx, "root", "root"))
	w.must(client.AuthEnable(w.ctx))
	w.connectRoot()
}

func (w *world) connectRoot() {
	w.root = w.login("root", w.Members...)
	w.tenants = holdfastpb.NewTenantsClient(w.root.ActiveConnection())
}

func (w *world) must(_ any, err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// login returns a client of a user that uses only the given members.
func (w *world) login(name string, members ...*membertest.Member) *clientv3.Client {
	w.t.Helper()
	client, err := membertest.Connect(w.t,
		clientv3.Config{Endpoints: membertest.Endpoints(members...), Username: name, Password: name})
	w.must(nil, err)
	return client
}

// add adds a tenant, waits until each member has counted it, and returns its client at the first member.
func (w *world) add(name string, limits *holdfastpb.TenantLimits) *clientv3.Client {
	w.t.Helper()
	w.must(w.tenants.Add(w.ctx, &holdfastpb.TenantAddRequest{Name: name, Password: name, Limits: limits}))
	for _, m := range w.Members {
		w.countedAt(w.login(name, m))
	}
	return w.login(name, w.Members[0])
}

// addUser adds a user who is no tenant, with the prefix /name/.
func (w *world) addUser(name string) *clientv3.Client {
	w.t.Helper()
	w.must(w.root.UserAdd(w.ctx, name, name))
	w.must(w.root.RoleAdd(w.ctx, name))
	readWrite := clientv3.PermissionType(clientv3.PermReadWrite)
	w.must(w.root.RoleGrantPermission(w.ctx, name, "/"+name+"/", "/"+name+"0", readWrite))
	w.must(w.root.UserGrantRole(w.ctx, name, name))
	return w.login(name, w.Members[0])
}

// countedAt returns the tenants that a client sees, as soon as its member has counted them.
func (w *world) countedAt(client *clientv3.Client) (list []*holdfastpb.Tenant) {
	w.t.Helper()
	w.Eventually("count the tenants", func(ctx context.Context) error {
		r, err := holdfastpb.NewTenantsClient(client.ActiveConnection()).List(ctx, &holdfastpb.TenantListRequest{})
		list = r.GetTenants()
		for _, tenant := range list {
			if tenant.Usage.Counting {
				return status.Error(codes.Unavailable, "it still counts")
			}
		}
		return err
	})
	return list
}

func (w *world) grant(client *clientv3.Client, ttl int64) clientv3.LeaseID {
	w.t.Helper()
	r, err := client.Grant(w.ctx, ttl)
	w.must(r, err)
	return r.ID
}

func (w *world) put(client *clientv3.Client, key string, size int, options ...clientv3.OpOption) error {
	_, err := client.Put(w.ctx, key, strings.Repeat("v", size), options...)
	return err
}

func errorOf(_ any, err error) error { return err }

// wantStatus checks the code of an error, and that its text has a part.
func (w *world) wantStatus(err error, code codes.Code, part string) {
	w.t.Helper()
	if s := status.Convert(err); s.Code() != code || !strings.Contains(s.Message(), part) {
		w.t.Errorf("the error is %v, want %v with %q", err, code, part)
	}
}
