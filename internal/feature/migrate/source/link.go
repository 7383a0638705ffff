package source

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"holdfast/internal/lib/ident"
)

// RequestTimeout is how long a request of a client may take, if its caller does not say.
const RequestTimeout = 7 * time.Second

// afterElection is how long the calls on a connection may still take after an election at the source. A
// write that went to the old leader is never answered.
const afterElection = 500 * time.Millisecond

// Link is a connection to the source that calls share. It moves to another member when a call fails, the member
// freezes or the source holds an election. It is safe for concurrent use.
type Link struct {
	Close context.CancelFunc // closes all its connections

	source     *Source
	idle       bool
	open       context.Context // ends with Close
	connecting CallGroup
	remote     atomic.Pointer[Remote] // nil until one is needed
}

// NewLink returns a Link that connects when it is first used. With preferFollower it avoids the source's leader.
func NewLink(s *Source, preferFollower bool) *Link {
	l := &Link{source: s, idle: preferFollower}
	l.open, l.Close = context.WithCancel(context.Background())
	return l
}

// Get returns the connection, and connects if there is none. It fails if the member is not of this cluster.
func (l *Link) Get(ctx context.Context, cluster ident.ClusterID) (*Remote, error) {
	if r := l.Current(); r != nil {
		if r.Cluster == cluster {
			return r, nil
		}
		l.retire(r, 0)
	}
	if err := l.connecting.Do(ctx, "", l.connect); err != nil {
		return nil, err
	}
	if r := l.Current(); r != nil {
		return r, r.belongsTo(cluster)
	}
	return nil, errors.New("the connection to the source was closed")
}

// Current returns the connection, or nil if there is none.
func (l *Link) Current() *Remote {
	if r := l.remote.Load(); r != nil && r.open.Err() == nil {
		return r
	}
	return nil
}

func (l *Link) connect(ctx context.Context) error {
	if l.Current() != nil || l.open.Err() != nil {
		return nil
	}
	r, err := l.source.Connect(ctx, l.idle)
	if err != nil {
		return err
	}
	l.remote.Store(r)
	forget := context.AfterFunc(l.open, r.Close)
	context.AfterFunc(r.open, func() { forget() })
	r.CloseIfFrozen(func() { l.retire(r, afterElection) })
	return nil
}

// Retire gives a connection no new calls. Those of other callers may go on for RequestTimeout.
func (l *Link) Retire(r *Remote) {
	if r != nil && r == l.remote.Load() {
		l.retire(r, RequestTimeout)
	}
}

func (l *Link) retire(r *Remote, grace time.Duration) {
	l.remote.CompareAndSwap(r, nil)
	time.AfterFunc(grace, r.Close)
}

// A Question is a call to a member of the source.
type Question func(context.Context, *Remote) error

// Try makes a call once. A failure closes the connection, and the next call goes to another member.
func (l *Link) Try(ctx context.Context, cluster ident.ClusterID, ask Question) error {
	r, err := l.Get(ctx, cluster)
	if err != nil {
		return err
	}
	if err = ask(ctx, r); err != nil {
		l.retire(r, 0)
	}
	return err
}

// callAttempts is how many connections a call is tried on.
const callAttempts = 4

// Call makes a call that is safe to retry, and retries it on another connection if one fails, for at most timeout.
func (l *Link) Call(ctx context.Context, cluster ident.ClusterID, timeout time.Duration, ask Question) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for attempt := 1; ; attempt++ {
		r, err := l.Get(ctx, cluster)
		if err != nil {
			return err
		}
		if err = ask(ctx, r); err == nil || ctx.Err() != nil {
			return err
		}
		if l.Retire(r); attempt == callAttempts {
			return err
		}
	}
}
