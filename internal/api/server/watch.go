package server

import (
	"context"
	"errors"
	"time"

	"github.com/cespare/xxhash/v2"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"holdfast/internal/api/access"
	"holdfast/internal/api/rpcerror"
	"holdfast/internal/cluster/watch"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/command"
)

// progressInterval returns the interval of progress notifications for a connection. It differs between connections, so
// that they are not all notified at the same moment, even if they were opened together.
func (s *Server) progressInterval(connection string) time.Duration {
	return s.o.Settings.WatchProgressNotifyInterval + jitter(connection, s.o.Settings.WatchProgressNotifyInterval/10)
}

// jitter returns a duration below d that is always the same for a connection, and differs between
// connections. It is not random: the order in which goroutines draw random numbers would differ
// between runs, and a simulation must be repeatable.
func jitter(connection string, d time.Duration) time.Duration {
	return time.Duration(xxhash.Sum64String(connection) % uint64(max(d, 1)))
}

// createWatch creates a watcher, or tells the client why it does not. The watcher gets exactly the
// interval that was authorised. A denial with access.AsApplied is not certain, so it is only returned.
func (w *watchCall) createWatch(f access.Freshness, r *pb.WatchCreateRequest) error {
	ctx := w.call.Context()
	key := r.Key
	if len(key) == 0 {
		key = []byte{0} // the smallest key
	}
	if r.StartRevision < 0 {
		w.stream.Reject(rpctypes.ErrCompacted.Error())
		return nil
	}
	q := watch.Request{
		ID:       r.WatchId,
		Interval: command.NewInterval(key, r.RangeEnd),
		Start:    ident.Revision(r.StartRevision),
		PrevKV:   r.PrevKv,
		Fragment: r.Fragment,
		Progress: r.ProgressNotify,
	}
	for _, filter := range r.Filters {
		switch filter {
		case pb.WatchCreateRequest_NOPUT:
			q.NoPut = true
		case pb.WatchCreateRequest_NODELETE:
			q.NoDelete = true
		}
	}
	switch err := w.s.authoriseWatch(ctx, f, q.Interval); {
	case err == nil:
		w.stream.Watch(q)
	case f == access.AsApplied:
		return err
	default:
		w.s.auditRefusal(ctx, &method{name: "Watch"}, err, nil, r)
		w.stream.Reject(err.Error())
	}
	return nil
}

// authoriseWatch checks whether the caller may watch iv. Its error has the text that clients expect.
func (s *Server) authoriseWatch(ctx context.Context, f access.Freshness, iv command.Interval) error {
	_, err := access.AuthoriseBy(ctx, s.Access, f, &auth.Read{Interval: iv})
	switch {
	case err == nil:
		return nil
	case errors.Is(err, auth.ErrInvalidToken), errors.Is(err, auth.ErrOldRevision), errors.Is(err, auth.ErrUserEmpty):
		return rpcerror.Status(err)
	}
	return rpctypes.ErrGRPCPermissionDenied
}
