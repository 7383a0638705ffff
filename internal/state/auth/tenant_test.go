package auth

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"reflect"
	"testing"

	"holdfast/internal/state/command"
)

var (
	tenantNames    = []string{"a", "b", "c", Root}
	tenantPrefixes = []string{"", "", "/", "/a/", "/a/b/", "/x", "\xff"}
	tenantKeys     = []string{"/", "/a/1", "/a/b/1", "/b/1", "/c/1", "/x1", "\xff\xff"}
)

// writable returns the pairs of user and key for which s allows a put.
func writable(s *Snapshot) map[[2]string]bool {
	allowed := map[[2]string]bool{}
	for _, name := range tenantNames {
		for _, key := range tenantKeys {
			if s.Allow(Identity{name, s.Revision()}, &command.Put{Key: []byte(key)}, nil) == nil {
				allowed[[2]string{name, key}] = true
			}
		}
	}
	return allowed
}

// checkAdd adds a tenant. A refusal and a repetition must change nothing. A success must give the tenant its prefix,
// and nobody anything else.
func checkAdd(t *testing.T, s *Store, stored records, c *command.TenantChange) (added bool) {
	t.Helper()
	before, recordsBefore, user := writable(s.Current()), maps.Clone(stored), s.Current().User(c.Name)
	_, err := s.AddTenant(c)
	if err == nil {
		tenant := s.Current().Tenant(c.Name)
		for pair := range writable(s.Current()) {
			if !before[pair] && (pair[0] != c.Name || !bytes.HasPrefix([]byte(pair[1]), tenant.Prefix)) {
				t.Fatalf("after %+v, %s may write %s", c, pair[0], pair[1])
			}
		}
		if !s.Current().HasAccess(tenant) || user != nil && !samePassword(user, s.Current().User(c.Name)) {
			t.Fatalf("after %+v, the user is %+v", c, s.Current().User(c.Name))
		}
		recordsBefore = maps.Clone(stored)
		if found, err := s.AddTenant(c); found != TenantExisted || err != nil {
			t.Fatalf("%+v again: %v, %v", c, found, err)
		}
	}
	if !reflect.DeepEqual(stored, recordsBefore) {
		t.Fatalf("%+v has changed records, with the error %v", c, err)
	}
	return err == nil
}

// Under random changes of tenants, users and roles, A9 holds, and the records give the same tenants again.
func TestTenantsUnderRandomChanges(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	pick := func(of []string) string { return of[random.IntN(len(of))] }
	s, stored := newStore()
	for _, op := range []command.AuthOp{command.UserAdd, command.UserGrantRole, command.AuthEnable} {
		if err := s.Change(change(op, Root, Root)); err != nil {
			t.Fatal(err)
		}
	}
	ops := []command.AuthOp{command.UserAdd, command.UserDelete, command.UserGrantRole, command.UserRevokeRole,
		command.RoleAdd, command.RoleDelete}
	added := 0
	for step := range 3000 {
		switch name, n := pick(tenantNames), random.IntN(10); {
		case n < 3:
			c := &command.TenantChange{Name: name, Prefix: []byte(pick(tenantPrefixes)), Hash: []byte("new")}
			if checkAdd(t, s, stored, c) {
				added++
			}
		case n == 3 && s.Current().Tenant(name) != nil:
			s.RemoveTenant(s.Current().Tenant(name))
		case n == 4:
			_ = s.SetTenant(name, command.TenantLimits{Size: int64(step), Rate: command.Unchanged})
		case n == 5:
			_ = s.Change(permit(command.RoleGrantPermission, name, command.ReadWrite, pick(tenantKeys), ""))
		default:
			_ = s.Change(change(ops[random.IntN(len(ops))], name, pick(tenantNames)))
		}
		s.Publish()
		for one := range s.Snapshot().Tenants() {
			for other := range s.Snapshot().Tenants() {
				if s.Snapshot().User(one.Name) == nil || one != other && bytes.HasPrefix(one.Prefix, other.Prefix) {
					t.Fatalf("step %d: the tenants %+v and %+v", step, one, other)
				}
			}
		}
		if step%500 == 0 && !reflect.DeepEqual(reopened(t, stored).Snapshot().tenants, s.Snapshot().tenants) {
			t.Fatalf("step %d: the records have other tenants", step)
		}
	}
	if added < 100 {
		t.Errorf("only %d additions have succeeded", added)
	}
}

// A migration that takes away the user of a tenant also removes the tenant, and keeps the others (A9).
func TestReplaceKeepsTenantsWithUsers(t *testing.T) {
	s, stored := newStore()
	s.editable().enabled = true
	for _, name := range []string{"a", "b"} {
		checkAdd(t, s, stored, &command.TenantChange{Name: name})
	}
	var source []command.Record
	add := func(key, value []byte) { source = append(source, command.Record{Key: key, Value: value}) }
	Write(add, true, 50, []User{{Name: "a"}}, nil)
	if err := s.Replace(source); err != nil {
		t.Fatal(err)
	}
	for _, users := range []*Snapshot{s.Current(), reopened(t, stored).Snapshot()} {
		if users.Tenant("a") == nil || users.TenantCount() != 1 {
			t.Errorf("the tenants are %v", users.tenants)
		}
	}
}
