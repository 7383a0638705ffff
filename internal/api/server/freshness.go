package server

import (
	"context"
	"errors"
	"slices"
	"time"

	"holdfast/internal/state/auth"
	"holdfast/internal/state/command"
)

// A member may lag behind a login or a change of permissions that another member has acknowledged. What it allows is
// checked again: by the state machine for a write, and by reauthorise for a read. What it denies is checked again
// here, after the member has caught up.

// freshness says how new the users and roles must be by which a call is denied.
type freshness uint8

const (
	// asApplied does not wait. It is for the goroutine that reads a connection, which leaves denials to another one.
	asApplied freshness = iota
	// currentIfPossible waits for catchUpTimeout at most. It is for calls that work without a majority.
	currentIfPossible
	// current fails as a linearizable read does. It is for calls that need a majority anyway.
	current
)

const catchUpTimeout = time.Second

// freshnessFor returns the freshness for a call that may wait.
func freshnessFor(needsMajority bool) freshness {
	if needsMajority {
		return current
	}
	return currentIfPossible
}

// freshnessOf is freshnessFor a decoded request.
func freshnessOf(request any) freshness {
	switch r := request.(type) {
	case *command.Range:
		return freshnessFor(!r.Serializable)
	case *command.Txn:
		return freshnessFor(!r.ReadOnly() || !r.Serializable())
	case *auth.Read:
		return currentIfPossible
	}
	return current
}

// denials are the errors that a login or a change of users or roles can end.
var denials = []error{auth.ErrInvalidToken, auth.ErrUserEmpty, auth.ErrUserNotFound, auth.ErrOldRevision, auth.ErrPermissionDenied}

// confirmDenial returns the result of check. After a denial, it lets the member catch up and checks once more.
func (c *control) confirmDenial(ctx context.Context, f freshness, check func() (caller, error)) (caller, error) {
	who, err := check()
	switch {
	case err == nil || f == asApplied || !slices.ContainsFunc(denials, func(d error) bool { return errors.Is(err, d) }):
		return who, err
	case f == current:
		if err := c.ReadOwnIndex(ctx); err != nil {
			return who, err
		}
	case c.node.Status().Leader != 0:
		soon, cancel := context.WithTimeout(ctx, catchUpTimeout)
		defer cancel()
		_ = c.ReadOwnIndex(soon) // otherwise the member's own state decides, as it does for the data
	}
	return check()
}
