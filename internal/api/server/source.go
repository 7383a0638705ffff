package server

import (
	"context"
	"errors"
	"time"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/command"
)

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
