package tenantapi_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/cluster/tombstone"
	"holdfast/internal/feature/recovery/backup"
	"holdfast/internal/feature/recovery/restore"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/testkit/membertest"
	"holdfast/internal/testkit/seed"
)

// Whichever member is asked, a new tenant gets neither the name nor a key of a removed one, until its tombstone is
// deleted. Nothing else is refused. A model decides each random step, also after a restore.
func TestRemovedTenantsStayOut(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		w, random := newWorld(t, 3), seed.Rand(t)
		names := []string{"ann", "bob", "eve", "ida"}
		prefixes := []string{"/a/", "/a/b/", "/b/", "/c:%2F \xff/", "/c", "/d/"}
		present, removed := map[string]string{}, map[[2]string]bool{}
		overlap := func(a, b string) bool { return strings.HasPrefix(a, b) || strings.HasPrefix(b, a) }
		var services []holdfastpb.TenantsClient
		connect := func() {
			services = nil
			for _, m := range w.Members {
				services = append(services, holdfastpb.NewTenantsClient(w.login("root", m).ActiveConnection()))
			}
		}
		connect()
		seen := map[string]int{}
		for step := range 200 {
			if step == 140 {
				w.restoreBackup()
				connect()
			}
			name, prefix := names[random.IntN(len(names))], prefixes[random.IntN(len(prefixes))]
			service := services[random.IntN(len(services))]
			own, exists := present[name]
			itself := [2]string{name, own}
			switch choice := random.IntN(5); {
			case exists && choice == 0:
				w.must(service.Remove(w.ctx, &holdfastpb.TenantRemoveRequest{Name: name}))
				removed[itself] = true
				delete(present, name)
			case exists && choice == 1:
				w.must(w.root.UserDelete(w.ctx, name))
				w.must(w.root.RoleDelete(w.ctx, name))
				removed[itself] = true
				delete(present, name)
			case exists && choice == 2 && !removed[itself]: // a removal that was interrupted after its first command
				w.must(w.root.RoleAdd(w.ctx, tombstone.Tombstone{Name: name, Prefix: []byte(own)}.Role()))
				removed[itself] = true
			case exists:
				w.must(service.Add(w.ctx, &addRequest{Name: name, Prefix: []byte(own)}))
			case choice < 2:
				for _, prefix := range prefixes {
					if removed[[2]string{name, prefix}] {
						w.must(w.root.RoleDelete(w.ctx, tombstone.Tombstone{Name: name, Prefix: []byte(prefix)}.Role()))
						delete(removed, [2]string{name, prefix})
					}
				}
			default:
				want := ""
				for _, other := range present {
					if overlap(other, prefix) {
						want = "of the tenant"
					}
				}
				for r := range removed {
					if r[0] == name || overlap(r[1], prefix) {
						want = "removed tenant"
					}
				}
				_, err := service.Add(w.ctx, &addRequest{Name: name, Prefix: []byte(prefix)})
				refusal := status.Convert(err)
				if (refusal.Code() == codes.FailedPrecondition) != (want != "") ||
					!strings.Contains(refusal.Message(), want) {
					t.Fatalf("step %d: %s at %q gets %v, want %q; present: %q, removed: %v",
						step, name, prefix, err, want, present, removed)
				}
				if seen[want]++; err == nil {
					present[name] = prefix
				}
			}
		}
		if seen[""] == 0 || seen["removed tenant"] == 0 {
			t.Errorf("the steps have had only these outcomes: %v", seen)
		}
	})
}

// restoreBackup replaces the cluster by a member that is restored from its backup.
func (w *world) restoreBackup() {
	backups := w.t.TempDir()
	w.saveBackup(backups)
	w.replaceWith(func(o restore.Options) (restore.Result, error) {
		chains, err := backup.List(vfs.Default, backups)
		w.must(chains, err)
		o.From = backups
		return restore.Backup(w.ctx, o, chains[len(chains)-1], 0, nil)
	})
}

// A tombstone permits nothing, also for the default prefix, and only tenants leave one.
func TestTombstoneIsAnEmptyRole(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		w := newWorld(t, 1)
		w.add("ann", nil)
		w.addUser("plain")
		w.must(w.root.AuthDisable(w.ctx))
		w.must(w.root.UserDelete(w.ctx, "plain"))
		w.must(w.tenants.Remove(w.ctx, &holdfastpb.TenantRemoveRequest{Name: "ann"}))
		w.must(w.root.AuthEnable(w.ctx))
		users := w.Members[0].Node().Auth().Snapshot()
		const role = "removed-tenant:ann:/ann/"
		if got := fmt.Sprint(users.Roles()); got != "[plain "+role+"]" || len(users.Role(role).Permissions) > 0 {
			t.Fatalf("the roles are %s, and the tombstone is %+v", got, users.Role(role))
		}
		w.must(w.root.RoleAdd(w.ctx, "removed-tenant:former:/bob/"))
		w.wantStatus(errorOf(w.tenants.Add(w.ctx, &addRequest{Name: "bob"})), codes.FailedPrecondition, `"former"`)
	})
}
