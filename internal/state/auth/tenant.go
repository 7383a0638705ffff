package auth

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"

	"holdfast/internal/lib/invariant"
	"holdfast/internal/state/command"
)

// Tenant is the rule that gives the user with the same name a prefix and limits. It is immutable.
type Tenant struct {
	Name   string
	Prefix []byte
	Limits command.TenantLimits
}

// Keys returns the keys under the prefix.
func (t *Tenant) Keys() command.Interval { return command.PrefixInterval(t.Prefix) }

// MaxTenants is the most tenants that a cluster may have.
const MaxTenants = 10_000

// The refusals of changes of tenants. Each is wrapped with the details.
var (
	ErrTenantNotFound = errors.New("no such tenant")
	ErrTenantExists   = errors.New("the tenant exists")
	ErrTenantRefused  = errors.New("the tenant cannot be added")
)

var errTenantsNeedUsers = errors.New("authentication is off, so the cluster cannot tell its users apart; " +
	"add the user root and run \"holdfast auth enable\" first")

// Tenant returns the named tenant, or nil.
func (s *Snapshot) Tenant(name string) *Tenant { return s.tenants[name] }

// Tenants yields all tenants, in no order.
func (s *Snapshot) Tenants() iter.Seq[*Tenant] { return maps.Values(s.tenants) }

// TenantCount returns the number of tenants.
func (s *Snapshot) TenantCount() int { return len(s.tenants) }

// FindTenant returns the named tenant. The error wraps ErrTenantNotFound.
func (s *Snapshot) FindTenant(name string) (*Tenant, error) {
	if t := s.tenants[name]; t != nil {
		return t, nil
	}
	return nil, fmt.Errorf("%w: %q", ErrTenantNotFound, name)
}

// IsConfined reports whether the named user is a tenant without the role root.
func (s *Snapshot) IsConfined(name string) bool { return s.tenants[name] != nil && !s.IsRoot(name) }

// HasAccess reports whether the user of t may read and write all keys under its prefix.
func (s *Snapshot) HasAccess(t *Tenant) bool {
	u := s.users[t.Name]
	return u != nil && (u.root || u.read.Cover(t.Keys()) && u.write.Cover(t.Keys()))
}

// WritesBeyondPrefix reports whether the user of t may write a key that is not under its prefix.
func (s *Snapshot) WritesBeyondPrefix(t *Tenant) bool {
	prefix := command.Spans{}.Add(t.Keys())
	beyond := func(p command.Permission) bool { return p.Type != command.Read && !prefix.Cover(p.Interval) }
	return s.IsRoot(t.Name) || slices.ContainsFunc(s.users[t.Name].Roles, func(name string) bool {
		return s.roles[name] != nil && slices.ContainsFunc(s.roles[name].Permissions, beyond)
	})
}

// AllowLease returns ErrPermissionDenied unless the named user may see and use a lease with this owner (A10). A lease
// without an owner passes. Allow must also permit the request, by the keys of the lease.
func (s *Snapshot) AllowLease(name, owner string) error {
	if !s.enabled || owner == "" || owner == name || s.IsRoot(name) {
		return nil
	}
	return ErrPermissionDenied
}

// Addition says what AddTenant has found. The numbers are those of holdfast.v1.TenantAddResponse.Outcome.
type Addition uint8

const (
	UserCreated   Addition = 0
	UserAdopted   Addition = 1
	TenantExisted Addition = 2
)

// AddTenant creates whatever is missing of a tenant: its user, its role, the role's permission, the grant of the role
// and the rule. c must have passed its Check. After an error nothing has changed.
func (s *Store) AddTenant(c *command.TenantChange) (Addition, error) {
	t, found, err := s.Current().planTenant(c)
	if err != nil {
		return 0, err
	}
	// planTenant has excluded every refusal of these steps.
	if found == UserCreated {
		err = s.addUser(&command.AuthChange{User: t.Name, Hash: c.Hash, NoPassword: len(c.Hash) == 0})
	}
	if s.Current().roles[t.Name] == nil {
		err = errors.Join(err, s.addRole(t.Name))
	}
	if !s.Current().roleCovers(t) {
		permission := &command.Permission{Type: command.ReadWrite, Interval: t.Keys()}
		err = errors.Join(err, s.grantPermission(t.Name, permission))
	}
	err = errors.Join(err, s.grantRole(t.Name, t.Name))
	invariant.Check(err == nil, "the tenant %q was checked and cannot be added: %v", t.Name, err)
	if found != TenantExisted {
		s.dropLeftoverMarks(t)
		s.changeTenant(t)
	}
	return found, nil
}

// CheckAddition returns the error that AddTenant would return in this state, and whether it would change nothing.
func (s *Snapshot) CheckAddition(c *command.TenantChange) (complete bool, err error) {
	t, found, err := s.planTenant(c)
	if err != nil || found != TenantExisted {
		return false, err
	}
	return s.users[t.Name].HasRole(t.Name) && s.roleCovers(t), nil
}

// planTenant returns the tenant that c asks for and what exists of it, or the reason to refuse c.
func (s *Snapshot) planTenant(c *command.TenantChange) (*Tenant, Addition, error) {
	if !s.enabled {
		return nil, 0, fmt.Errorf("%w: %w", ErrTenantRefused, errTenantsNeedUsers)
	}
	if t := s.tenants[c.Name]; t != nil {
		if len(c.Prefix) > 0 && !bytes.Equal(c.Prefix, t.Prefix) {
			return nil, 0, fmt.Errorf("%w: %q has the prefix %q; to change that, remove the tenant and add it again",
				ErrTenantExists, t.Name, t.Prefix)
		}
		return t, TenantExisted, s.checkRole(t)
	}
	t := &Tenant{Name: c.Name, Prefix: bytes.Clone(c.Prefix), Limits: c.Limits}
	if len(t.Prefix) == 0 {
		t.Prefix = []byte("/" + t.Name + "/")
	}
	found := UserCreated
	if s.users[t.Name] != nil {
		found = UserAdopted
	}
	return t, found, cmp.Or(s.checkSuccessor(t), s.checkNewTenant(t), s.checkRole(t))
}

// checkNewTenant returns the reason why t cannot join the other tenants, or nil.
func (s *Snapshot) checkNewTenant(t *Tenant) error {
	if s.IsRoot(t.Name) {
		return fmt.Errorf("%w: the user %q has the role root; choose another name", ErrTenantRefused, t.Name)
	}
	if len(s.tenants) >= MaxTenants {
		return fmt.Errorf("%w: the cluster has %d tenants, which is the limit", ErrTenantRefused, MaxTenants)
	}
	var first *Tenant // by name, so that the refusal does not depend on the order of the map
	for _, other := range s.tenants {
		overlaps := bytes.HasPrefix(t.Prefix, other.Prefix) || bytes.HasPrefix(other.Prefix, t.Prefix)
		if overlaps && (first == nil || other.Name < first.Name) {
			first = other
		}
	}
	if first != nil {
		return fmt.Errorf("%w: the prefix %q overlaps the prefix %q of the tenant %q; choose another one",
			ErrTenantRefused, t.Prefix, first.Prefix, first.Name)
	}
	return nil
}

// checkRole returns the reason why an existing role cannot become that of t, or nil. Adding a tenant must give only its
// user access, and only to its prefix.
func (s *Snapshot) checkRole(t *Tenant) error {
	role := s.roles[t.Name]
	if role == nil {
		return nil
	}
	if other := s.otherUserOfRole(t.Name); other != "" && !s.roleCovers(t) {
		return fmt.Errorf("%w: the user %q has the role %q, and would get access to the prefix; "+
			"revoke that role, or choose another name", ErrTenantRefused, other, t.Name)
	}
	if u := s.users[t.Name]; u != nil && u.HasRole(t.Name) {
		return nil
	}
	prefix := command.Spans{}.Add(t.Keys())
	if slices.ContainsFunc(role.Permissions, func(p command.Permission) bool { return !prefix.Cover(p.Interval) }) {
		return fmt.Errorf("%w: the role %q exists, and permits keys outside the prefix; "+
			"delete that role, or choose another name", ErrTenantRefused, t.Name)
	}
	return nil
}

// roleCovers reports whether the role of t alone allows reading and writing its prefix.
func (s *Snapshot) roleCovers(t *Tenant) bool {
	read, write := s.roles[t.Name].Keys()
	return read.Cover(t.Keys()) && write.Cover(t.Keys())
}

// otherUserOfRole returns the first user who has a role and not its name, or "".
func (s *Snapshot) otherUserOfRole(role string) (first string) {
	for name, u := range s.users {
		if name != role && u.HasRole(role) && (first == "" || name < first) {
			first = name
		}
	}
	return first
}

// SetTenant changes the limits of a tenant. The error wraps ErrTenantNotFound.
func (s *Store) SetTenant(name string, changed command.TenantLimits) error {
	t, err := s.Current().FindTenant(name)
	if err != nil {
		return err
	}
	if limits := t.Limits.With(changed); limits != t.Limits {
		s.changeTenant(&Tenant{Name: t.Name, Prefix: t.Prefix, Limits: limits})
	}
	return nil
}

// RemoveTenant deletes a tenant and its user. It also deletes its role, unless another user has that. The caller has
// ended the tenant's leases.
func (s *Store) RemoveTenant(t *Tenant) {
	err := s.deleteUser(t.Name)
	if now := s.Current(); now.roles[t.Name] != nil && now.otherUserOfRole(t.Name) == "" {
		err = errors.Join(err, s.deleteRole(t.Name))
	}
	invariant.Check(err == nil, "the tenant %q cannot be removed: %v", t.Name, err)
}

// changeTenant stores a new or changed tenant. By the auth revision, a load notices that its plan is outdated.
func (s *Store) changeTenant(t *Tenant) {
	s.putTenant(t)
	if s.Current().rules.TenantsRaise {
		s.bumpRevision()
	}
}

func (s *Store) putTenant(t *Tenant) {
	s.editable().tenants[t.Name] = t
	s.w.SetAuth(tenantKey(t.Name), encodeTenant(t))
}

// dropTenant deletes the rule of a user who is being deleted, if there is one (A9).
func (s *Store) dropTenant(name string) {
	if s.Current().tenants[name] != nil {
		delete(s.editable().tenants, name)
		s.w.DeleteAuth(tenantKey(name))
	}
}
