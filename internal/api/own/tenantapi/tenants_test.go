package tenantapi_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
	"holdfast/internal/testkit/membertest"
)

type (
	addRequest = holdfastpb.TenantAddRequest
	limits     = holdfastpb.TenantLimits
)

// Add creates, adopts or repairs a tenant, and never changes a password or limits that exist.
func TestAdd(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		w := newWorld(t, 1)
		w.addUser("old")
		add := func(r *addRequest, want string) {
			t.Helper()
			got, err := w.tenants.Add(w.ctx, r)
			w.must(got, err)
			tenant, l := got.Tenant, got.Tenant.Limits
			text := fmt.Sprintf("%v %s %d %d %d %d, valid %v, no password %v", got.Outcome, tenant.Prefix,
				*l.Size, *l.Rate, *l.Leases, *l.Watches, got.PasswordValid, tenant.NoPassword)
			if text != want || tenant.NoAccess {
				t.Errorf("%v gives %s, want %s", r, text, want)
			}
		}
		const defaults = "16777216 65536 1000 1000"
		add(&addRequest{Name: "ann", Password: "ann"}, "CREATED /ann/ "+defaults+", valid true, no password false")
		add(&addRequest{Name: "ann", Password: "ann"}, "EXISTED /ann/ "+defaults+", valid true, no password false")
		add(&addRequest{Name: "ann", Password: "other", Limits: &limits{Size: proto.Int64(5)}},
			"EXISTED /ann/ "+defaults+", valid false, no password false")
		add(&addRequest{Name: "old", Password: "new"}, "ADOPTED /old/ "+defaults+", valid false, no password false")
		add(&addRequest{Name: "cert", Prefix: []byte("c"), Limits: &limits{Size: proto.Int64(0), Rate: proto.Int64(7)}},
			"CREATED c 0 7 1000 1000, valid false, no password true")

		ann := w.login("ann", w.Members...)
		w.must(w.root.RoleDelete(w.ctx, "ann"))
		if list := w.countedAt(ann); len(list) != 1 || !list[0].NoAccess || w.put(ann, "/ann/k", 1) == nil {
			t.Errorf("without her role, ann sees %v", list)
		}
		add(&addRequest{Name: "ann"}, "EXISTED /ann/ "+defaults+", valid false, no password false")
		w.must(nil, w.put(ann, "/ann/k", 1))
		w.must(nil, w.put(w.login("old", w.Members...), "/old/k", 1))
		if w.put(ann, "/old/k", 1) == nil || len(w.countedAt(w.root)) != 3 {
			t.Errorf("ann may write outside her prefix, or root sees %v", w.countedAt(w.root))
		}
		own := holdfastpb.NewTenantsClient(ann.ActiveConnection())
		raise := &holdfastpb.TenantSetRequest{Name: "ann", Limits: &limits{Size: proto.Int64(0)}}
		w.wantStatus(errorOf(own.Set(w.ctx, raise)), codes.PermissionDenied, "")
	})
}

// Each refusal of a change has its code, and says what to do.
func TestRefusals(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		w := newWorld(t, 1)
		w.add("ann", nil)
		w.addUser("wide")
		w.must(w.root.UserRevokeRole(w.ctx, "wide", "wide"))
		w.must(w.root.RoleAdd(w.ctx, "shared"))
		w.must(w.root.UserGrantRole(w.ctx, "ann", "shared"))
		for _, c := range []struct {
			request *addRequest
			code    codes.Code
			text    string
		}{
			{&addRequest{}, codes.InvalidArgument, "the name"},
			{&addRequest{Name: "a/b"}, codes.InvalidArgument, "the name"},
			{&addRequest{Name: "-a"}, codes.InvalidArgument, "the name"},
			{&addRequest{Name: strings.Repeat("a", 65)}, codes.InvalidArgument, "the name"},
			{&addRequest{Name: "b", Prefix: make([]byte, 1025)}, codes.InvalidArgument, "the prefix"},
			{&addRequest{Name: "b", Password: strings.Repeat("p", 73)}, codes.InvalidArgument, "the password"},
			{&addRequest{Name: "b", Limits: &limits{Rate: proto.Int64(-1)}}, codes.InvalidArgument, "a limit"},
			{&addRequest{Name: "root"}, codes.FailedPrecondition, "the role root"},
			{&addRequest{Name: "b", Prefix: []byte("/")}, codes.FailedPrecondition, `overlaps the prefix "/ann/"`},
			{&addRequest{Name: "b", Prefix: []byte("/ann/b/")}, codes.FailedPrecondition, "overlaps"},
			{&addRequest{Name: "ann", Prefix: []byte("/b/")}, codes.AlreadyExists, `has the prefix "/ann/"`},
			{&addRequest{Name: "shared"}, codes.FailedPrecondition, `the user "ann" has the role`},
			{&addRequest{Name: "wide", Prefix: []byte("/b/")}, codes.FailedPrecondition, "outside the prefix"},
		} {
			w.wantStatus(errorOf(w.tenants.Add(w.ctx, c.request)), c.code, c.text)
		}
		w.wantStatus(errorOf(w.tenants.Set(w.ctx, &holdfastpb.TenantSetRequest{Name: "b"})), codes.NotFound, `"b"`)
		_, err := w.tenants.Remove(w.ctx, &holdfastpb.TenantRemoveRequest{Name: "wide"})
		w.wantStatus(err, codes.NotFound, `"wide"`)

		migrate := func(f command.Follow) {
			c := command.Command{Kind: command.KindFollow, AuthRevision: command.ByMember}
			c.Payload = command.AppendFollow(nil, &f)
			reply, err := w.Members[0].Node().Propose(w.ctx, c)
			w.must(nil, err)
			w.must(nil, reply.Err)
		}
		migrate(command.Follow{Op: command.RaiseFence, Fence: 5})
		w.wantStatus(errorOf(w.tenants.Add(w.ctx, &addRequest{Name: "b"})), codes.FailedPrecondition, "migration")
		migrate(command.Follow{Op: command.LowerFence, Fence: 5})
		w.must(w.root.AuthDisable(w.ctx))
		w.wantStatus(errorOf(w.tenants.Add(w.ctx, &addRequest{Name: "b"})), codes.FailedPrecondition, "auth enable")
		if list := w.countedAt(w.root); len(list) != 1 {
			t.Errorf("the tenants are %v", list)
		}
	})
}

// A cluster whose members may be older gets no command about tenants into its log.
func TestAddBeforeUpgrade(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		w := &world{Cluster: membertest.NewCluster(t, 1), t: t, ctx: t.Context()}
		w.Members[0].Options.Env.MachineMax = machine.TenantsVersion - 1
		w.Start(w.Members...)
		w.enableAuth()
		w.wantStatus(errorOf(w.tenants.Add(w.ctx, &addRequest{Name: "a"})), codes.FailedPrecondition, "upgrade finish")
	})
}

// Remove and the deletion of the user end a tenant's logins, watches and leases. Other keys go only on request.
func TestEndOfTenant(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		w := newWorld(t, 1)
		kept := w.grant(w.add("other", nil), 600)
		for name, want := range map[string]struct{ keys, roles int64 }{
			"removed": {1, 0}, "emptied": {0, 0}, "deleted": {1, 1},
		} {
			client, prefix := w.add(name, nil), "/"+name+"/"
			w.must(nil, w.put(client, prefix+"plain", 1))
			w.must(nil, w.put(client, prefix+"leased", 1, clientv3.WithLease(w.grant(client, 600))))
			w.grant(client, 600)
			w.must(nil, errorOf(w.watch(client, prefix+"quiet", 1)))
			if name == "deleted" {
				w.must(w.root.UserDelete(w.ctx, name))
			} else {
				request := &holdfastpb.TenantRemoveRequest{Name: name, DeleteKeys: want.keys == 0}
				r, err := w.tenants.Remove(w.ctx, request)
				if err != nil || r.Leases != 2 || r.Deleted != 2-want.keys || string(r.Prefix) != prefix {
					t.Errorf("%s: %v, %v", name, r, err)
				}
			}
			time.Sleep(time.Second)
			keys, err := w.root.Get(w.ctx, prefix, clientv3.WithPrefix())
			w.must(keys, err)
			node := w.Members[0].Node()
			hasRole := node.Auth().Snapshot().Role(name) != nil
			if keys.Count != want.keys || hasRole != (want.roles > 0) {
				t.Errorf("%s: %d keys are left; the role exists: %v", name, keys.Count, hasRole)
			}
			if leases := w.leasesOf(w.root); len(leases) != 1 || leases[0] != kept || len(w.countedAt(w.root)) != 1 {
				t.Errorf("%s: the leases are %v, and the tenants %v", name, leases, w.countedAt(w.root))
			}
			if watches := node.Watch().Counts().Watchers; watches != 0 || w.put(client, prefix+"k", 1) == nil {
				t.Errorf("%s: %d watches are open, or the user may still write", name, watches)
			}
		}
	})
}

// The audit has each change of a tenant with its caller and without its password, even if it skips the tenant's keys.
// Refusals at a limit do not displace a denial.
func TestAudit(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		w := newWorld(t, 1, "--audit-log="+t.TempDir()+"/audit", "--audit-skip-prefix=/ann/")
		ann := w.add("ann", &limits{Size: proto.Int64(4096)})
		w.must(nil, w.put(ann, "/ann/leased", 1, clientv3.WithLease(w.grant(ann, 600))))
		w.must(nil, w.put(ann, "/ann/plain", 1))
		for range 150 { // more than the audit takes in a second
			w.wantError("a large put", w.put(ann, "/ann/large", 5000), rpctypes.ErrNoSpace)
		}
		w.wantError("a put of another key", w.put(ann, "/bob/k", 1), rpctypes.ErrPermissionDenied)
		w.must(w.tenants.Set(w.ctx, &holdfastpb.TenantSetRequest{Name: "ann", Limits: &limits{Leases: proto.Int64(0)}}))
		w.must(w.tenants.Remove(w.ctx, &holdfastpb.TenantRemoveRequest{Name: "ann", DeleteKeys: true}))
		refused := errorOf(w.tenants.Remove(w.ctx, &holdfastpb.TenantRemoveRequest{Name: "ann"}))
		w.wantStatus(refused, codes.NotFound, "")
		time.Sleep(5 * time.Second)
		stream, err := holdfastpb.NewClusterClient(w.root.ActiveConnection()).Audit(w.ctx, &holdfastpb.AuditRequest{})
		w.must(stream, err)
		var lines string
		for part, err := stream.Recv(); err == nil; part, err = stream.Recv() {
			lines += string(part.Lines)
		}
		for _, want := range []string{
			`"TenantAdd"`, `name:\"ann\" size:4096 rate:65536 leases:1000 watches:1000"`,
			`"TenantSet"`, `name:\"ann\" leases:0"`,
			`"TenantRemove"`, `name:\"ann\" delete_keys:true`, `["/ann/leased","/ann/plain"]`, "no such tenant",
			"/bob/k",
		} {
			if !strings.Contains(lines, want) || strings.Contains(lines, "$2a$") {
				t.Errorf("the audit lacks %s, or has a hash:\n%s", want, lines)
			}
		}
	})
}
