package auth

import (
	"cmp"
	"slices"
	"sync"

	"holdfast/internal/state/command"
)

// This file computes the keys that roles and users may read and write. Thousands of users can have one role with
// hundreds of permissions. If each had a copy of them, every change of that role would stop all writes for seconds.

// maxSharedRoles is how many roles, its largest, a user refers to. It has one merged copy of the others, so that a
// check takes only a few searches.
const maxSharedRoles = 8

// resolve computes the keys of r from its permissions. No reader may have r yet.
func (r *Role) resolve() {
	var read, write command.Spans
	for _, p := range r.Permissions {
		if len(p.Interval.Start) == 0 {
			continue // an empty interval permits nothing
		}
		if p.Type == command.Read || p.Type == command.ReadWrite {
			read = read.Add(p.Interval)
		}
		if p.Type == command.Write || p.Type == command.ReadWrite {
			write = write.Add(p.Interval)
		}
	}
	r.read, r.write = slices.Clip(read.Normalize()), slices.Clip(write.Normalize())
}

// Keys returns the keys that the permissions of r cover, and none for nil. The caller must not change the results.
func (r *Role) Keys() (read, write command.Spans) {
	if r == nil {
		return nil, nil
	}
	return r.read, r.write
}

// Keys returns the keys that the permissions of u's roles let it read and write. The role root is not among them. The
// caller must not change the results.
func (u *User) Keys() (read, write command.Union) { return u.read, u.write }

// resolve computes the permissions of u from its roles. No reader may have u yet.
func (s *Snapshot) resolve(u *User) {
	var reads, writes []command.Spans
	for _, name := range u.Roles {
		read, write := s.roles[name].Keys()
		reads, writes = append(reads, read), append(writes, write)
	}
	u.root, u.read, u.write = u.HasRole(Root), unionOf(reads), unionOf(writes)
	u.readable = sync.OnceValue(u.read.Merged)
}

// unionOf returns the union of the keys of some roles. It reorders the list.
func unionOf(parts []command.Spans) command.Union {
	parts = slices.DeleteFunc(parts, func(part command.Spans) bool { return len(part) == 0 })
	slices.SortStableFunc(parts, func(a, b command.Spans) int { return cmp.Compare(len(b), len(a)) })
	if len(parts) <= maxSharedRoles {
		return parts
	}
	return slices.Concat(parts[:maxSharedRoles], []command.Spans{command.Union(parts[maxSharedRoles:]).Merged()})
}

// resolveUsersOf computes the permissions of all users with a changed role again.
func (s *Snapshot) resolveUsersOf(changed func(role string) bool) {
	for name, u := range s.users {
		if slices.ContainsFunc(u.Roles, changed) {
			next := *u
			s.resolve(&next)
			s.users[name] = &next
		}
	}
}
