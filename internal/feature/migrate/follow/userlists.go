package follow

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/command"
)

// usersVersion changes whenever the users, roles or passwords of the source do, from etcd 3.5 on. It cannot
// be compared with the auth revision of this cluster, which counts other changes.
//
// A restored source can reach the same revision with other users, so each new watch changes the version too.
type usersVersion struct {
	epoch    uint64 // of the following
	watches  int64  // that this member has opened
	enabled  bool
	revision uint64 // 0 for an etcd 3.4
}

// numbered reports whether the source has an auth revision, so that equal versions mean equal users.
func (v usersVersion) numbered() bool { return v.revision != 0 }

// omitsAuthRevision reports whether an etcd of this version does not number the changes of its users.
func omitsAuthRevision(version string) bool {
	var minor int
	_, err := fmt.Sscanf(version, "3.%d.", &minor)
	return err != nil || minor < 5
}

// readUsersVersion asks the source for its auth revision, and whether authentication is enabled. An etcd 3.4
// has no AuthStatus, so there an anonymous read shows whether it is enabled.
func readUsersVersion(ctx context.Context, r *source.Remote, epoch uint64) (v usersVersion, err error) {
	v.epoch, v.watches = epoch, r.Source().WatchCount()
	if !omitsAuthRevision(r.Version) {
		v.enabled, v.revision, err = r.AuthStatus(ctx)
		return v, err
	}
	if _, err = r.Revision(source.Anonymous(ctx)); source.NeedsUser(err) {
		v.enabled = true
		return v, nil
	}
	if err == nil { // a proxy may have lent the call a user, so the source has to say it
		_, err = pb.NewAuthClient(r.Conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: r.Source().User()})
		v.enabled = source.Is(err, rpctypes.ErrAuthFailed)
		if v.enabled || source.Is(err, rpctypes.ErrAuthNotEnabled) {
			return v, nil
		}
		err = cmp.Or(err, errUsersChanged)
	}
	return v, err
}

// userLists is what the API tells about users and roles: everything but passwords.
type userLists struct {
	version usersVersion
	users   []auth.User
	roles   []auth.Role
}

// errUsersChanged means that users or roles changed between two calls.
var errUsersChanged = errors.New("the users or roles of the source have changed while they were read")

// readUserLists reads all users and roles. v is their version before.
func readUserLists(ctx context.Context, r *source.Remote, v usersVersion) (*userLists, error) {
	c := pb.NewAuthClient(r.Conn)
	users, err := c.UserList(ctx, &pb.AuthUserListRequest{})
	if err != nil {
		return nil, fmt.Errorf("list the users: %w", err)
	}
	roles, err := c.RoleList(ctx, &pb.AuthRoleListRequest{})
	if err != nil {
		return nil, fmt.Errorf("list the roles: %w", err)
	}
	l := &userLists{version: v, users: make([]auth.User, len(users.Users)), roles: make([]auth.Role, len(roles.Roles))}
	err = source.ForEachConcurrently(ctx, len(l.users)+len(l.roles), func(ctx context.Context, i int) (err error) {
		if i < len(l.users) {
			l.users[i], err = readUser(ctx, r, users.Users[i])
		} else {
			l.roles[i-len(l.users)], err = readRole(ctx, r, roles.Roles[i-len(l.users)])
		}
		return err
	})
	if err != nil || !v.numbered() {
		return l, err
	}
	after, err := readUsersVersion(ctx, r, v.epoch)
	if err == nil && after != v {
		err = errUsersChanged
	}
	return l, err
}

// readUser reads a user. The error is errUsersChanged if there is none of that name.
func readUser(ctx context.Context, r *source.Remote, name string) (auth.User, error) {
	u, err := pb.NewAuthClient(r.Conn).UserGet(ctx, &pb.AuthUserGetRequest{Name: name})
	switch {
	case source.Is(err, rpctypes.ErrUserNotFound):
		return auth.User{}, errUsersChanged
	case err != nil:
		return auth.User{}, fmt.Errorf("read the user %q: %w", name, err)
	}
	return auth.User{Name: name, Roles: slices.Compact(slices.Sorted(slices.Values(u.Roles)))}, nil
}

// readRole reads a role, like readUser. The permissions of the role root are left out: they decide nothing, and versions
// of etcd show different ones.
func readRole(ctx context.Context, r *source.Remote, name string) (auth.Role, error) {
	role := auth.Role{Name: name}
	if name == auth.Root {
		return role, nil
	}
	a, err := pb.NewAuthClient(r.Conn).RoleGet(ctx, &pb.AuthRoleGetRequest{Role: name})
	switch {
	case source.Is(err, rpctypes.ErrRoleNotFound):
		return role, errUsersChanged
	case err != nil:
		return role, fmt.Errorf("read the role %q: %w", name, err)
	}
	for _, p := range a.Perm {
		role.Permissions = append(role.Permissions, command.Permission{Type: command.PermissionType(p.PermType), Interval: command.NewInterval(p.Key, p.RangeEnd)})
	}
	return role, nil
}

// same reports whether s has the users and roles of the lists.
func (l *userLists) same(s *auth.Snapshot) bool {
	return l.version.enabled == s.Enabled() && len(l.users) == len(s.Users()) && len(l.roles) == len(s.Roles()) &&
		!slices.ContainsFunc(l.users, func(u auth.User) bool { return !hasUser(s, &u) }) &&
		!slices.ContainsFunc(l.roles, func(r auth.Role) bool { return !hasRole(s, &r) })
}

// hasUser reports whether s has the user u with the same roles.
func hasUser(s *auth.Snapshot, u *auth.User) bool {
	here := s.User(u.Name)
	return here != nil && slices.Equal(here.Roles, u.Roles)
}

// hasRole reports whether s has the role r with the same permissions. Those of root do not count.
func hasRole(s *auth.Snapshot, r *auth.Role) bool {
	here := s.Role(r.Name)
	return here != nil && (r.Name == auth.Root || slices.EqualFunc(here.Permissions, r.Permissions, func(a, b command.Permission) bool {
		key, end := a.Interval.Wire()
		otherKey, otherEnd := b.Interval.Wire()
		return a.Type == b.Type && string(key) == string(otherKey) && string(end) == string(otherEnd)
	}))
}

// records encodes the lists as store records. The API shows neither passwords nor reliable permissions of the role
// root, so both are taken from known, an earlier copy of the users.
func (l *userLists) records(known *auth.Snapshot) (records []command.Record) {
	for i := range l.users {
		if u := known.User(l.users[i].Name); u != nil {
			l.users[i].Hash, l.users[i].NoPassword = u.Hash, u.NoPassword
		}
	}
	for i := range l.roles {
		if root := known.Role(auth.Root); root != nil && l.roles[i].Name == auth.Root {
			l.roles[i] = *root
		}
	}
	auth.Write(func(key, value []byte) { records = append(records, command.Record{Key: key, Value: value}) }, l.version.enabled, l.version.revision, l.users, l.roles)
	return records
}

// samePermissionsOf reports whether one user may do the same at the source as in s.
func samePermissionsOf(ctx context.Context, r *source.Remote, name string, s *auth.Snapshot) (bool, error) {
	u, err := readUser(ctx, r, name)
	if errors.Is(err, errUsersChanged) {
		return s.User(name) == nil, nil
	}
	if err != nil || !hasUser(s, &u) {
		return false, err
	}
	if !s.Enabled() { // the source may have enabled it
		v, err := readUsersVersion(ctx, r, 0)
		return !v.enabled, err
	}
	if u.HasRole(auth.Root) {
		return true, nil
	}
	err = source.ForEachConcurrently(ctx, len(u.Roles), func(ctx context.Context, i int) error {
		role, err := readRole(ctx, r, u.Roles[i])
		if err == nil && !hasRole(s, &role) {
			err = errUsersChanged
		}
		return err
	})
	if errors.Is(err, errUsersChanged) {
		return false, nil
	}
	return err == nil, err
}
