package auth

import (
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// Identity is the user who makes a request, and the auth revision at which the user was authenticated. The auth
// revision counts the changes of users and roles; User.Since is its value when the password was last set. At revision 0
// the user is unknown. The name can be that of a certificate, for which no user exists.
type Identity struct {
	Name     string
	Revision uint64
}

// AttachedKeys calls yield for each key that is attached to a lease, until yield returns false. A
// lease that does not exist has no keys.
type AttachedKeys func(lease ident.LeaseID, yield func(key []byte) bool)

// Read is a request to read an interval of keys by other means than a Range, such as a watch or the
// observation of an election.
type Read struct{ Interval command.Interval }

// Allow decides whether id may make a request. The request is a pointer to a type of package
// command or to a Read. attached returns the keys of the leases in the request; if it is nil,
// leases are not checked. The errors are ErrUserEmpty, ErrOldRevision and ErrPermissionDenied. For
// requests that need the root role, there is also ErrUserNotFound.
func (s *Snapshot) Allow(id Identity, request any, attached AttachedKeys) error {
	if !s.enabled {
		return nil
	}
	switch r := request.(type) {
	case *command.Compaction, *command.AuthChange, *command.MemberChange, *command.MemberUpdate, *command.Alarm,
		*command.Follow, *command.VersionRaise, *command.TenantChange, *command.CredentialChange, *command.AccessLoad:
		return s.AllowAdmin(id)
	case *command.LeaseGrant, *command.LeaseLeases:
		return s.AllowAnyUser(id)
	case *command.LeaseTimeToLive:
		if !r.Keys {
			return s.AllowAnyUser(id)
		}
	}
	u, err := s.keyUser(id)
	if err != nil {
		return err
	}
	if u.root || u.may(request, attached) {
		return nil
	}
	return ErrPermissionDenied
}

// AllowAdmin returns nil if id has the root role, or auth is disabled. id.Revision is the auth revision at which the
// user was authenticated, 0 for no user. One from before the password was last set gets ErrOldRevision.
func (s *Snapshot) AllowAdmin(id Identity) error {
	if !s.enabled {
		return nil
	}
	if id.Revision == 0 || id.Name == "" {
		return ErrUserEmpty
	}
	u := s.users[id.Name]
	switch {
	case u == nil:
		return ErrUserNotFound
	case id.Revision < u.Since:
		return ErrOldRevision
	case !u.root:
		return ErrPermissionDenied
	}
	return nil
}

// AllowAnyUser returns nil if id is an existing user, or auth is disabled. id.Revision is the auth revision at which
// the user was authenticated, 0 for no user. One from before the password was last set gets ErrOldRevision.
func (s *Snapshot) AllowAnyUser(id Identity) error {
	if !s.enabled {
		return nil
	}
	if id.Revision == 0 {
		return ErrUserEmpty
	}
	u := s.users[id.Name]
	switch {
	case u == nil:
		return ErrPermissionDenied
	case id.Revision < u.Since:
		return ErrOldRevision
	}
	return nil
}

// Readable returns the intervals of keys that id may read. If there are none, it is not an error.
func (s *Snapshot) Readable(id Identity) (command.Spans, error) {
	everything := command.Spans{{Open: true}}
	if !s.enabled {
		return everything, nil
	}
	u, err := s.keyUser(id)
	switch {
	case err != nil:
		return nil, err
	case u.root:
		return everything, nil
	}
	return u.readable(), nil
}

// keyUser returns the user for a request that is checked against key permissions. id.Revision is the auth revision at
// which it was authenticated: 0 means no user, and one before the last change of users or roles gets ErrOldRevision.
func (s *Snapshot) keyUser(id Identity) (*User, error) {
	switch {
	case id.Revision == 0:
		return nil, ErrUserEmpty
	case id.Revision < s.revision:
		return nil, ErrOldRevision
	}
	u := s.users[id.Name]
	if u == nil {
		return nil, ErrPermissionDenied
	}
	return u, nil
}

// Recheck decides, when a command is applied, whether the user may still make it. stamp is the auth revision at which
// the proposer allowed it, 0 for no user; the user's credentials must not have changed since. The error only means no:
// the proposer calls Allow to get the one for the client.
func (s *Snapshot) Recheck(name string, stamp uint64, request any, attached AttachedKeys) error {
	switch {
	case !s.enabled:
		return nil
	case stamp == 0:
		return ErrUserEmpty
	}
	if u := s.users[name]; u == nil || max(u.Since, u.Credentials.Changed) > stamp {
		return ErrOldRevision
	}
	return s.Allow(Identity{name, s.revision}, request, attached)
}

// IsRoot reports whether the named user has the root role.
func (s *Snapshot) IsRoot(name string) bool {
	u := s.users[name]
	return u != nil && u.root
}

// may reports whether the key permissions of u cover a request. attached lists the keys of a lease. Unknown requests
// are denied (A2).
func (u *User) may(request any, attached AttachedKeys) bool {
	switch r := request.(type) {
	case *command.Put:
		return u.mayPut(r, attached)
	case *command.Range:
		return u.read.Cover(r.Interval)
	case *command.DeleteRange:
		return u.mayDelete(r)
	case *command.Txn:
		return u.mayTxn(r, attached)
	case *command.LeaseRevoke:
		return u.mayAttached(r.ID, attached, u.write)
	case *command.LeaseRenew:
		for _, id := range r.IDs {
			if !u.mayAttached(id, attached, u.write) {
				return false
			}
		}
		return true
	case *command.LeaseTimeToLive:
		return u.mayAttached(r.ID, attached, u.read)
	case *Read:
		return u.read.Cover(r.Interval)
	}
	return false
}

// mayPut needs write permission for the key and for all keys of its lease, and read permission for PrevKV.
func (u *User) mayPut(p *command.Put, attached AttachedKeys) bool {
	key := command.Interval{Shape: command.Point, Start: p.Key}
	return u.write.Cover(key) && (!p.PrevKV || u.read.Cover(key)) &&
		(p.Lease == 0 || u.mayAttached(p.Lease, attached, u.write))
}

func (u *User) mayDelete(d *command.DeleteRange) bool {
	return u.write.Cover(d.Interval) && (!d.PrevKV || u.read.Cover(d.Interval))
}

// mayTxn checks everything that the transaction could read or do, whichever branch it takes (A3).
func (u *User) mayTxn(t *command.Txn, attached AttachedKeys) bool {
	for i := range t.Compares {
		if !u.read.Cover(t.Compares[i].Interval) {
			return false
		}
	}
	return u.mayBranch(t.Success, attached) && u.mayBranch(t.Failure, attached)
}

func (u *User) mayBranch(branch []command.Op, attached AttachedKeys) bool {
	for i := range branch {
		o, allowed := &branch[i], false
		switch {
		case o.Range != nil:
			allowed = u.read.Cover(o.Range.Interval)
		case o.Put != nil:
			allowed = u.mayPut(o.Put, attached)
		case o.Delete != nil:
			allowed = u.mayDelete(o.Delete)
		case o.Txn != nil:
			allowed = u.mayTxn(o.Txn, attached)
		}
		if !allowed {
			return false
		}
	}
	return true
}

// mayAttached decides about a lease by the keys that are attached to it. A user who could attach
// another key to the lease, or renew or revoke it, controls the life of all of them.
func (u *User) mayAttached(id ident.LeaseID, attached AttachedKeys, permitted command.Union) bool {
	if attached == nil {
		return true
	}
	allowed := true
	attached(id, func(key []byte) bool {
		allowed = permitted.Cover(command.Interval{Shape: command.Point, Start: key})
		return allowed
	})
	return allowed
}

// Leases calls do for each lease that the request would revoke or to which it would attach keys.
func Leases(request any, do func(ident.LeaseID)) {
	switch r := request.(type) {
	case *command.Put:
		if r.Lease != 0 {
			do(r.Lease)
		}
	case *command.LeaseRevoke:
		do(r.ID)
	case *command.Txn:
		for _, branch := range [2][]command.Op{r.Success, r.Failure} {
			for i := range branch {
				if p := branch[i].Put; p != nil {
					Leases(p, do)
				} else if t := branch[i].Txn; t != nil {
					Leases(t, do)
				}
			}
		}
	}
}
