package auth

import (
	"bytes"
	"maps"
	"slices"

	"holdfast/internal/state/command"
)

// Each change raises the auth revision, so that permissions that were checked before are checked again. Users and roles
// are copied, not changed in place, because readers share them. Current is the state with the changes of this batch,
// editable its private copy, and s.w receives the records to store.

// Change makes one change of users, roles or permissions. The errors are those of etcd. After an
// error nothing has changed. The caller has checked that the user may make the change.
func (s *Store) Change(c *command.AuthChange) error {
	switch c.Op {
	case command.AuthEnable:
		return s.enable()
	case command.AuthDisable:
		return s.disable()
	case command.UserAdd:
		return s.addUser(c)
	case command.UserDelete:
		return s.deleteUser(c.User)
	case command.UserChangePassword:
		return s.changePassword(c)
	case command.UserGrantRole:
		return s.grantRole(c.User, c.Role)
	case command.UserRevokeRole:
		return s.revokeRole(c.User, c.Role)
	case command.RoleAdd:
		return s.addRole(c.Role)
	case command.RoleDelete:
		return s.deleteRole(c.Role)
	case command.RoleGrantPermission:
		return s.grantPermission(c.Role, c.Permission)
	case command.RoleRevokePermission:
		return s.revokePermission(c.Role, c.Permission)
	}
	return ErrInvalidManagement
}

// enable enables authentication. It does not raise the auth revision, and does nothing if authentication is enabled.
func (s *Store) enable() error {
	current := s.Current()
	if current.enabled {
		return nil
	}
	root := current.users[Root]
	switch {
	case root == nil:
		return ErrRootUserMissing
	case !root.root:
		return ErrRootRoleMissing
	}
	next := s.editable()
	next.enabled = true
	s.w.SetAuth(stateKey, encodeState(true, next.revision))
	return nil
}

// disable disables authentication and deletes all simple tokens, in an order that is the same on every member.
func (s *Store) disable() error {
	if !s.Current().enabled {
		return nil
	}
	s.editable().enabled = false
	for _, name := range slices.Sorted(maps.Keys(s.tokens.byUser)) {
		s.deleteUserTokens(name)
	}
	s.bumpRevision()
	return nil
}

// bumpRevision raises the auth revision.
func (s *Store) bumpRevision() {
	next := s.editable()
	s.dateImportedPasswords(next.revision)
	next.revision++
	s.w.SetAuth(stateKey, encodeState(next.enabled, next.revision))
}

// putUser computes the permissions of a new or changed user, and stores it. No reader may have u yet.
func (s *Store) putUser(u *User) {
	next := s.editable()
	next.resolve(u)
	next.users[u.Name] = u
	s.w.SetAuth(userKey(u.Name), encodeUser(u))
}

// putRole stores a new or changed role, and computes the permissions of its users again. No reader may have r yet.
func (s *Store) putRole(r *Role) {
	s.storeRole(r)
	s.next.resolveUsersOf(func(role string) bool { return role == r.Name })
}

// storeRole is putRole for a caller that computes the permissions itself.
func (s *Store) storeRole(r *Role) {
	r.resolve()
	s.editable().roles[r.Name] = r
	s.w.SetAuth(roleKey(r.Name), encodeRole(r))
}

// addUser creates a user. Its Since is the auth revision after this change, so that logins of an earlier user with this
// name do not count.
func (s *Store) addUser(c *command.AuthChange) error {
	switch {
	case c.User == "":
		return ErrUserEmpty
	case s.Current().users[c.User] != nil:
		return ErrUserExists
	}
	if err := s.Current().checkNewName(c.User); err != nil {
		return err
	}
	u := &User{Name: c.User, NoPassword: c.NoPassword, Since: s.Current().revision + 1}
	u.Credentials = s.firstCredentials(c.User, 0)
	if !c.NoPassword {
		u.Hash = bytes.Clone(c.Hash)
	}
	s.putUser(u)
	s.bumpRevision()
	return nil
}

// deleteUser deletes a user, its tokens and its tenant. root must stay while authentication is enabled.
func (s *Store) deleteUser(name string) error {
	if s.Current().enabled && name == Root {
		return ErrInvalidManagement
	}
	if s.Current().users[name] == nil {
		return ErrUserNotFound
	}
	s.dropUser(name)
	s.bumpRevision()
	return nil
}

// dropUser deletes the records of a user who exists.
func (s *Store) dropUser(name string) {
	s.leaveTombstone(name)
	// The current certificate ends too (A14). A user whom no load or rotation has touched has no such time, so its
	// certificates name the next user, as in etcd and before machine version 9.
	if newest := s.Current().users[name].Credentials.newest(); newest > 0 {
		s.keepEnded(name, newest+1)
	}
	delete(s.editable().users, name)
	s.w.DeleteAuth(userKey(name))
	s.deleteUserTokens(name)
	s.dropTenant(name)
}

// changePassword sets the hash and deletes the user's tokens. It sets Since to the new auth revision, which invalidates
// logins that were checked against an earlier password. A user created without a password gets none.
func (s *Store) changePassword(c *command.AuthChange) error {
	u := s.Current().users[c.User]
	if u == nil {
		return ErrUserNotFound
	}
	next := *u
	next.Hash, next.Since = nil, s.Current().revision+1
	next.Credentials = u.Credentials.afterNewPassword(next.Since)
	// The user's record loses the time of a cancelled rotation, which its deletion still needs (A14).
	if newest := u.Credentials.newest(); newest > next.Credentials.newest() {
		s.keepEnded(c.User, newest+1)
	}
	if !u.NoPassword {
		next.Hash = bytes.Clone(c.Hash)
	}
	s.putUser(&next)
	s.deleteUserTokens(c.User)
	s.bumpRevision()
	return nil
}

// grantRole grants a role to a user. The root role need not exist. Granting a role again does nothing.
func (s *Store) grantRole(name, role string) error {
	u := s.Current().users[name]
	switch {
	case u == nil:
		return ErrUserNotFound
	case role != Root && s.Current().roles[role] == nil:
		return ErrRoleNotFound
	case u.HasRole(role):
		return nil
	}
	next := *u
	next.Roles = sortedInsert(u.Roles, role)
	s.putUser(&next)
	s.bumpRevision()
	return nil
}

// revokeRole takes a role from a user. The user root must keep the role root while authentication is enabled.
func (s *Store) revokeRole(name, role string) error {
	if s.Current().enabled && name == Root && role == Root {
		return ErrInvalidManagement
	}
	u := s.Current().users[name]
	switch {
	case u == nil:
		return ErrUserNotFound
	case !u.HasRole(role):
		return ErrRoleNotGranted
	}
	s.removeRoles(u, func(have string) bool { return have == role })
	s.bumpRevision()
	return nil
}

func (s *Store) removeRoles(u *User, goes func(role string) bool) {
	next := *u
	next.Roles = slices.DeleteFunc(slices.Clone(u.Roles), goes)
	s.putUser(&next)
}

func (s *Store) addRole(name string) error {
	switch {
	case name == "":
		return ErrRoleEmpty
	case s.Current().roles[name] != nil:
		return ErrRoleExists
	}
	s.putRole(&Role{Name: name})
	s.bumpRevision()
	return nil
}

// deleteRole deletes a role and revokes it from all users.
func (s *Store) deleteRole(name string) error {
	if s.Current().enabled && name == Root {
		return ErrInvalidManagement
	}
	if s.Current().roles[name] == nil {
		return ErrRoleNotFound
	}
	s.freePrefix(name)
	s.dropRoles([]string{name})
	s.bumpRevision()
	return nil
}

// dropRoles deletes those of the roles that exist, and revokes them from all users.
func (s *Store) dropRoles(names []string) {
	next, dropped := s.editable(), map[string]bool{}
	for _, name := range names {
		if next.roles[name] != nil {
			dropped[name] = true
			delete(next.roles, name)
			s.w.DeleteAuth(roleKey(name))
		}
	}
	if len(dropped) == 0 {
		return
	}
	goes := func(role string) bool { return dropped[role] }
	var holders []string
	for name, u := range next.users {
		if slices.ContainsFunc(u.Roles, goes) {
			holders = append(holders, name)
		}
	}
	slices.Sort(holders) // the digest sees the order
	for _, name := range holders {
		s.removeRoles(next.users[name], goes)
	}
}

// validInterval reports whether a permission may have the interval, which must be able to contain a key.
func validInterval(i command.Interval) bool { return len(i.Start) > 0 && !i.Empty() }

// grantPermission adds a permission to a role, whose permissions are sorted by key; it goes after those with the same
// key. If the role has one for the same interval, only its type changes.
func (s *Store) grantPermission(name string, p *command.Permission) error {
	switch {
	case p == nil:
		return ErrPermissionNotGiven
	case !validInterval(p.Interval):
		return ErrInvalidManagement
	}
	role := s.Current().roles[name]
	if role == nil {
		return ErrRoleNotFound
	}
	next := &Role{Name: name, Permissions: slices.Clone(role.Permissions)}
	at := slices.IndexFunc(next.Permissions, func(have command.Permission) bool {
		return SameInterval(have.Interval, p.Interval)
	})
	if at >= 0 {
		next.Permissions[at].Type = p.Type
	} else {
		at, _ := slices.BinarySearchFunc(next.Permissions, p, func(have command.Permission, p *command.Permission) int {
			if bytes.Compare(have.Interval.Start, p.Interval.Start) <= 0 {
				return -1
			}
			return 1
		})
		next.Permissions = slices.Insert(next.Permissions, at, clonePermission(*p))
	}
	s.putRole(next)
	s.bumpRevision()
	return nil
}

// clonePermission returns a copy of p that does not refer to the entry.
func clonePermission(p command.Permission) command.Permission {
	key, end := p.Interval.Wire()
	return command.Permission{Type: p.Type, Interval: command.NewInterval(bytes.Clone(key), bytes.Clone(end))}
}

// revokePermission removes from a role the permission with exactly the interval of p, whatever its type.
func (s *Store) revokePermission(name string, p *command.Permission) error {
	role := s.Current().roles[name]
	if role == nil {
		return ErrRoleNotFound
	}
	next := &Role{Name: name}
	for _, have := range role.Permissions {
		if p == nil || !SameInterval(have.Interval, p.Interval) {
			next.Permissions = append(next.Permissions, have)
		}
	}
	if len(next.Permissions) == len(role.Permissions) {
		return ErrPermissionNotGranted
	}
	s.putRole(next)
	s.bumpRevision()
	return nil
}

// SameInterval reports whether two permissions with these intervals count as the same one.
func SameInterval(a, b command.Interval) bool {
	return a.Shape == b.Shape && bytes.Equal(a.Start, b.Start) && bytes.Equal(a.End, b.End)
}
