package auth

import (
	"maps"
	"slices"

	"holdfast/internal/state/command"
)

// Root is the name of the user that must exist before authentication can be enabled, and of the
// role that may do everything.
const Root = "root"

// User is a user. It is immutable; a change creates a new User.
type User struct {
	Name       string
	Hash       []byte   // bcrypt hash of the password; empty if the user cannot log in with one
	NoPassword bool     // the user logs in only with a certificate
	Roles      []string // in order
	Since      uint64   // auth revision at which the password was last set, or sinceUnknown

	Credentials Credentials // the zero value, unless the user has had a rotation or was added without a credential

	root        bool
	read, write command.Union
	readable    func() command.Spans // read, merged at the first call
}

// Role is a role. It is immutable; a change creates a new Role.
type Role struct {
	Name        string
	Permissions []command.Permission // ordered by key, and for the same key in the order of the grants

	read, write command.Spans
}

// Snapshot has the users, roles, permissions and tenants at one auth revision, the counter of their changes. It is
// immutable (A4), and any goroutine may use it.
type Snapshot struct {
	enabled  bool
	revision uint64
	users    map[string]*User
	roles    map[string]*Role
	tenants  map[string]*Tenant
	rules    Rules

	revocations []string // shared with other snapshots, so it is replaced and never changed

	formerUsers map[string]int64 // see FormerUsers
}

// firstRevision is the auth revision of a store without users, as in etcd.
const firstRevision = 1

func newSnapshot() *Snapshot {
	return &Snapshot{
		revision: firstRevision, users: map[string]*User{}, roles: map[string]*Role{}, tenants: map[string]*Tenant{},
		formerUsers: map[string]int64{},
	}
}

// clone returns a copy with maps of its own.
func (s *Snapshot) clone() *Snapshot {
	c := *s
	c.users, c.roles, c.tenants = maps.Clone(s.users), maps.Clone(s.roles), maps.Clone(s.tenants)
	c.formerUsers = maps.Clone(s.formerUsers)
	return &c
}

// Enabled reports whether authentication is enabled.
func (s *Snapshot) Enabled() bool { return s.enabled }

// Revision returns the auth revision.
func (s *Snapshot) Revision() uint64 { return s.revision }

// Stamp returns the AuthRevision for a command that was allowed by this snapshot, 0 if authentication is disabled. If
// it has changed when the command is applied, the permissions are checked again.
func (s *Snapshot) Stamp() uint64 {
	if !s.enabled {
		return 0
	}
	return s.revision
}

// User returns the named user, or nil.
func (s *Snapshot) User(name string) *User { return s.users[name] }

// Role returns the named role, or nil.
func (s *Snapshot) Role(name string) *Role { return s.roles[name] }

// Users returns the names of all users, in order.
func (s *Snapshot) Users() []string { return slices.Sorted(maps.Keys(s.users)) }

// Roles returns the names of all roles, in order.
func (s *Snapshot) Roles() []string { return slices.Sorted(maps.Keys(s.roles)) }

// HasPassword reports whether u can log in with a password.
func (u *User) HasPassword() bool { return !u.NoPassword && len(u.Hash) > 0 }

// HasRole reports whether u has the role.
func (u *User) HasRole(role string) bool {
	_, found := slices.BinarySearch(u.Roles, role)
	return found
}
