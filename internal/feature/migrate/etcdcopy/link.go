package etcdcopy

import (
	"context"
	"sync"

	"go.uber.org/zap"

	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/lib/throttle"
)

// sharedConn is a connection to one member of the cluster, which is replaced when a call fails. All callers share it.
type sharedConn struct {
	source *source.Source
	log    *zap.Logger

	mu     sync.Mutex
	remote *source.Remote // nil until somebody asks
	warned string
}

// call asks a member. After an error, the next call goes to another one.
func (l *sharedConn) call(ctx context.Context, question func(*source.Remote) error) error {
	r, err := l.connect(ctx)
	if err == nil {
		err = question(r)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil || ctx.Err() != nil {
		return err
	}
	if r != nil && r == l.remote {
		r.Close()
		l.remote = nil
	}
	if text := err.Error(); text != l.warned {
		l.warned = text
		l.log.Warn("could not query the cluster; will retry", zap.Error(err))
	}
	return err
}

// connect returns the shared connection. A new one prefers a member that does not lead, so that writers are not slowed.
func (l *sharedConn) connect(ctx context.Context) (*source.Remote, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.remote == nil {
		r, err := l.source.Connect(ctx, true)
		if err != nil {
			return nil, err
		}
		l.remote, l.warned = r, ""
	}
	return l.remote, nil
}

// callWithRetry asks until a member answers or ctx ends.
func (l *sharedConn) callWithRetry(ctx context.Context, question func(*source.Remote) error) error {
	for l.call(ctx, question) != nil {
		if throttle.Sleep(ctx, leastPause); ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}

func (l *sharedConn) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.remote != nil {
		l.remote.Close()
		l.remote = nil
	}
}
