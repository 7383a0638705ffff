package auth

import "holdfast/internal/state/command"

// Grant says whether a user may read or write some keys, and why.
type Grant struct {
	Allowed  bool
	Roles    []string // each of them is enough, unless Together is set
	Together bool
	Partly   bool // allowed for only some of the keys
}

// Grant returns which roles allow the named user to read or write all keys of an interval. It
// decides as Allow does while authentication is enabled. The error is ErrUserNotFound.
func (s *Snapshot) Grant(name string, write bool, keys command.Interval) (Grant, error) {
	u := s.users[name]
	switch {
	case u == nil:
		return Grant{}, ErrUserNotFound
	case u.root:
		return Grant{Allowed: true, Roles: []string{Root}}, nil
	}
	var whole, parts []string
	for _, role := range u.Roles {
		spans, writable := s.roles[role].Keys()
		if write {
			spans = writable
		}
		if spans.Cover(keys) {
			whole = append(whole, role)
		} else if spans.Overlap(keys) {
			parts = append(parts, role)
		}
	}
	switch {
	case len(whole) > 0:
		return Grant{Allowed: true, Roles: whole}, nil
	case write && u.write.Cover(keys), !write && u.read.Cover(keys):
		return Grant{Allowed: true, Roles: parts, Together: true}, nil
	}
	return Grant{Partly: len(parts) > 0}, nil
}
