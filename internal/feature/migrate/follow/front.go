package follow

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/cluster/node"
	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/machine"
)

// The source is the cluster that this one follows. In a cut-over this cluster takes over its writes. A failback hands
// them back to an etcd, which becomes the source.

// Front is a node as the server of clients uses it while the cluster follows a source. Commands that change
// keys or leases go to the source, and linearizable reads wait until this cluster has what the source has
// acknowledged. So clients can use this cluster before it takes over, and need not notice the moment.
//
// The source sees the user of --follow-user. So this member decides what a client may do; see permissions.go.
type Front struct {
	*node.Node
	f       *Follower
	pending pending

	revisions, users source.CallGroup
	usersAt          atomic.Pointer[usersVersion] // of the source, when this member last had the same users
	silent           atomic.Pointer[time.Time]    // when a login last found the source silent
}

// NewFront returns the node n behind a source.
func NewFront(n *node.Node, f *Follower) *Front { return &Front{Node: n, f: f} }

// errSourceUnavailable is what clients get while the source does not answer. Its status says why, to operators.
var errSourceUnavailable = status.Error(codes.Unavailable, "etcdserver: this cluster follows another one, which decides about writes and does not answer")

// errClosed is what clients get when a failback was interrupted after this cluster had handed over.
var errClosed = status.Error(codes.Unavailable, "etcdserver: this cluster has given its keys back to an etcd that accepts no writes yet: run \"holdfast follow return\" again")

// errBroken is the answer to linearizable reads when this cluster can no longer get what the source has.
var errBroken = status.Error(codes.Unavailable, "etcdserver: this cluster cannot follow its source any more, so its keys may be old: ask the source")

// Fronts reports whether this cluster follows the source now, so that the source decides about writes.
func (f *Front) Fronts() bool { return f.Node.Following().State == machine.Follows }

// awaitSourceOpen waits until the source accepts writes, if a failback to it is in its last step.
func (f *Front) awaitSourceOpen(ctx context.Context) error {
	if !f.Node.Following().Opening() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, source.RequestTimeout)
	defer cancel()
	if _, err := awaitFollowing(ctx, f.Node, func(now *machine.Following) bool { return !now.Opening() }); err != nil {
		return errClosed
	}
	return nil
}

// callSource makes a call to the source that is safe to retry. The error is errSourceUnavailable.
func (f *Front) callSource(ctx context.Context, question source.Question) error {
	if f.f.link.Call(ctx, f.Node.Following().Source, source.RequestTimeout, question) != nil {
		return errSourceUnavailable
	}
	return nil
}

// Current is the node's Current, but false while the cluster follows or can no longer follow: the source may be ahead.
func (f *Front) Current() bool {
	state := f.Node.Following().State
	return state != machine.Follows && state != machine.Broken && f.Node.Current()
}

// ReadIndex waits until a linearizable read is safe: this member has all that the source and its own cluster have
// acknowledged. After a cut-over, which may come at any moment, only the own read index counts.
func (f *Front) ReadIndex(ctx context.Context) error {
	if f.Fronts() {
		if err := f.awaitSourceOpen(ctx); err != nil {
			return err
		}
		if err := f.awaitSourceRevision(ctx); err != nil && f.Fronts() {
			return err
		}
	}
	if err := f.Node.ReadIndex(ctx); err != nil {
		return err
	}
	if f.Node.Following().State == machine.Broken {
		return errBroken
	}
	return nil
}

// ReadOwnIndex waits for what this cluster has committed, without asking the source.
func (f *Front) ReadOwnIndex(ctx context.Context) error { return f.Node.ReadIndex(ctx) }

// SourceLease returns the remaining and the granted TTL of a lease at the source, where it expires. asked is false if
// this cluster does not follow, so that its own leases count.
func (f *Front) SourceLease(ctx context.Context, id ident.LeaseID) (left, ttl int64, asked bool, err error) {
	asked, err = f.read(ctx, func(ctx context.Context, r *source.Remote) error {
		if _, err := r.Revision(ctx); err != nil { // the member must not be behind
			return err
		}
		l, err := r.TimeToLive(ctx, id)
		left, ttl = l.GetTTL(), l.GetGrantedTTL()
		return err
	})
	return left, ttl, asked, err
}

// SourceLeases returns the ids of the source's leases. asked is as for SourceLease.
func (f *Front) SourceLeases(ctx context.Context) (ids []ident.LeaseID, asked bool, err error) {
	asked, err = f.read(ctx, func(ctx context.Context, r *source.Remote) (err error) {
		ids, err = r.Leases(ctx)
		return err
	})
	return ids, asked, err
}

// read asks the source for what a watch does not deliver, and then does a ReadIndex. It reports whether the answer of
// the source counts, which it does not after a cut-over.
func (f *Front) read(ctx context.Context, question source.Question) (asked bool, err error) {
	if asked = f.Fronts(); asked {
		if err := f.awaitSourceOpen(ctx); err != nil {
			return false, err
		}
		if err := f.callSource(ctx, question); err != nil && f.Fronts() {
			return false, err
		}
	}
	if err := f.ReadIndex(ctx); err != nil {
		return false, err
	}
	return asked && f.Fronts(), nil
}

// awaitSourceRevision returns when this member has all that the source had acknowledged before the call.
func (f *Front) awaitSourceRevision(ctx context.Context) error {
	return f.revisions.Do(ctx, "", func(ctx context.Context) error { return f.catchUp(ctx, math.MaxInt64) })
}

// catchUp waits until this member has applied the source's current revision, or upTo if that is lower. While authentication is
// off here, it asks without credentials: a refusal shows that the source has enabled it, and the users are then copied first.
func (f *Front) catchUp(ctx context.Context, upTo ident.Revision) error {
	var latest ident.Revision
	enabled := false
	err := f.callSource(ctx, func(ctx context.Context, r *source.Remote) (err error) {
		if !f.Node.Auth().Snapshot().Enabled() {
			latest, err = r.Revision(source.Anonymous(ctx))
			if enabled = source.NeedsUser(err); !enabled {
				return err
			}
		}
		latest, err = r.Revision(ctx)
		return err
	})
	if err == nil && enabled {
		err = f.copyUsers(ctx, false)
	}
	if err != nil {
		return err
	}
	if !f.f.awaitRevision(ctx, min(latest, upTo), source.RequestTimeout) {
		if errors.Is(ctx.Err(), context.Canceled) {
			return ctx.Err()
		}
		return node.ErrTimeoutAppliedIndex
	}
	return nil
}
