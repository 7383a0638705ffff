package server

import (
	"context"
	"errors"
	"time"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/command"
	"holdfast/internal/state/lease"
	"holdfast/internal/state/machine"
)

// Front is a Node that passes requests on to the source: the cluster that this one copies during a migration, and that
// owns the data until the cut-over. Its ReadIndex fails if the source does not answer.
type Front interface {
	// Fronts reports whether the source still owns the keys, leases and users. It must be cheap.
	Fronts() bool
	// AwaitUsers returns when this member gives the named user the rights that the source gave at the
	// call. Without a name, that holds for all users.
	AwaitUsers(ctx context.Context, name string) error
	// TryUsers is AwaitUsers, but gives up soon if the source does not answer.
	TryUsers(ctx context.Context, name string)
	// SourceLogin reports whether the source accepts a password. If that differs from acceptedHere, the
	// passwords are copied before it returns. If asked is false, the source has not answered.
	SourceLogin(ctx context.Context, name, password string, acceptedHere bool) (accepted, asked bool)
	// ReadOwnIndex is ReadIndex for state that this cluster owns. It does not need the source.
	ReadOwnIndex(ctx context.Context) error
	// SourceLease returns the seconds that a lease has left at the source, and its TTL, which is 0 if
	// it does not exist. It includes a ReadIndex. If asked is false, this cluster owns the leases.
	SourceLease(ctx context.Context, id ident.LeaseID) (left, ttl int64, asked bool, err error)
	// SourceLeases is SourceLease for the list of all leases.
	SourceLeases(ctx context.Context) (ids []ident.LeaseID, asked bool, err error)
}

// readOwnIndex is ReadIndex for calls that must work without the source.
func (s *Server) readOwnIndex(ctx context.Context) error {
	if s.front != nil {
		return s.front.ReadOwnIndex(ctx)
	}
	return s.node.ReadIndex(ctx)
}

// authNeedsSource reports whether requests have to wait for the source before they are authorised.
func (s *Server) authNeedsSource() bool {
	return s.front != nil && s.front.Fronts() && s.node.Auth().Snapshot().Enabled()
}

// needsSource reports whether, during a migration, a request has to reach the source cluster anyway: writes, lease
// requests and linearizable reads do. All others are authorised with the local copy of the users, which is a few
// seconds old at most.
func needsSource(request any) bool {
	switch r := request.(type) {
	case *command.Range:
		return !r.Serializable
	case *command.Txn:
		return !r.ReadOnly() || !r.Serializable()
	case *command.Put, *command.DeleteRange, *command.Compaction, *command.LeaseGrant, *command.LeaseRevoke,
		*command.LeaseTimeToLive, *command.LeaseLeases:
		return true
	}
	return false
}

// identifyAtSource identifies the caller during a migration, while the source cluster owns the users. The first
// identification gives the name, for which this member then awaits the source's current rights. The second one uses
// them.
func (s *Server) identifyAtSource(ctx context.Context) (caller, error) {
	who, err := s.identify(ctx)
	if err == nil {
		err = s.front.AwaitUsers(ctx, who.id.Name)
	}
	if err != nil {
		return caller{}, err
	}
	return s.identify(ctx)
}

// authoriseRenewal authorises the renewal of a lease. During a migration a denial may come from an outdated copy of the
// source cluster's users, so it waits for the source and checks again. It waits only then, and for a second at most.
func (s *Server) authoriseRenewal(ctx context.Context, f freshness, id ident.LeaseID) error {
	renew := &command.LeaseRenew{IDs: []ident.LeaseID{id}}
	who, err := authoriseBy(ctx, s, f, renew)
	if f == asApplied || !errors.Is(err, auth.ErrPermissionDenied) || !s.authNeedsSource() {
		return err
	}
	soon, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if s.front.AwaitUsers(soon, who.id.Name) == nil && s.node.ReadIndex(soon) == nil {
		_, err = authoriseAsApplied(ctx, s, renew)
	}
	return err
}

// awaitUsers waits for the changes of users that were acknowledged before the call, or for those
// that concern the named one. If the source does not answer, it waits for this cluster only.
func (s *Server) awaitUsers(ctx context.Context, name string) error {
	if s.front != nil {
		s.front.TryUsers(ctx, name)
	}
	return s.readOwnIndex(ctx)
}

// confirmLogin checks a password with verify against this cluster's users. During a migration it also asks the source
// cluster, whose result takes precedence, because the copy of a new password takes a while.
func (s *Server) confirmLogin(ctx context.Context, name, password string, verify func(*auth.Snapshot) error, users *auth.Snapshot) error {
	err := verify(users)
	if s.front == nil || err != nil && !errors.Is(err, auth.ErrAuthFailed) {
		return err
	}
	switch accepted, sourceAnswered := s.front.SourceLogin(ctx, name, password, err == nil); {
	case !sourceAnswered || accepted == (err == nil):
		return err
	case !accepted:
		return auth.ErrAuthFailed
	}
	return verify(s.node.Auth().Snapshot()) // only the source accepted it, and SourceLogin has copied the passwords
}

// readLease is a linearizable read of the seconds that a lease has left, and of its TTL, which is 0 if it does not
// exist. During a migration the source cluster answers, as long as it owns the leases.
func (s *Server) readLease(ctx context.Context, id ident.LeaseID) (left, ttl int64, err error) {
	fromSource := false
	if s.front != nil {
		left, ttl, fromSource, err = s.front.SourceLease(ctx, id)
	} else {
		err = s.readIndex(ctx)
	}
	if fromSource || err != nil {
		return left, ttl, err
	}
	l, exists := s.node.Leases().Get(id)
	if !exists {
		return 0, 0, nil
	}
	return s.secondsLeft(l), l.TTL, nil
}

// secondsLeft returns the time until a lease ends. While the cluster follows, only the source knows that.
func (s *Server) secondsLeft(l lease.Lease) int64 {
	if s.node.Following().State == machine.Follows {
		return l.TTL
	}
	now, _ := s.node.ClusterTime()
	deadline := s.node.LeaseDeadline(l)
	return min(int64((deadline-min(now, deadline))/lease.NanosPerSecond), l.TTL)
}

// readLeases is a linearizable read of the list of all leases. During a migration the source cluster answers, as long
// as it owns the leases.
func (s *Server) readLeases(ctx context.Context) (ids []ident.LeaseID, err error) {
	fromSource := false
	if s.front != nil {
		ids, fromSource, err = s.front.SourceLeases(ctx)
	} else {
		err = s.readIndex(ctx)
	}
	if fromSource || err != nil {
		return ids, err
	}
	for _, l := range s.node.Leases().All() {
		ids = append(ids, l.ID)
	}
	return ids, nil
}
