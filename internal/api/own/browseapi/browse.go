// Package browseapi serves holdfast.v1.Browse. It shows the keys that a caller may read as a tree, split at a
// delimiter. A name is a key or a prefix in that tree; its figures are its numbers of keys and bytes. It also shows
// leases and locks, and the load and events of all members.
package browseapi

import (
	"context"
	"slices"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/api/access"
	"holdfast/internal/api/rpcerror"
	"holdfast/internal/api/server"
	"holdfast/internal/cluster/revtime"
	"holdfast/internal/feature/diagnose/keyspace"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/listener"
	"holdfast/internal/state/auth"
)

// Service has the handlers.
type Service struct {
	holdfastpb.UnimplementedBrowseServer
	host  *server.Host
	times *revtime.Index
	slots *listener.Limiter // limits calls that read many keys
	stats keyspace.StatsCache
	peers activityCache
}

// Register adds the service to a server. times says when revisions were made.
func Register(host *server.Host, times *revtime.Index) *Service {
	slots := listener.NewLimiter("searches and counts of keys", "wait for some to finish, or cancel them", maxBrowses)
	service := &Service{host: host, times: times, slots: slots}
	host.Register(&holdfastpb.Browse_ServiceDesc, service, server.Rules{
		"Level": {Policy: access.AnyUser, Learner: true, State: true,
			About: "the request for a level of the key tree"},
		"Search":  {Policy: access.AnyUser, Learner: true, State: true, About: "the search"},
		"Largest": {Policy: access.AnyUser, Learner: true, State: true, About: "the request for the largest keys"},
		"Busiest": {Policy: access.AnyUser, Learner: true, State: true, AsksAll: true,
			About: "the request for the busiest keys"},
		"Load": {Policy: access.AnyUser, Learner: true, State: true, AsksAll: true,
			About: "the request for the load"},
		"Events":  {Policy: access.Admin, Learner: true, AsksAll: true, About: "the request for events"},
		"Queues":  {Policy: access.AnyUser, State: true, About: "the request for locks and elections"},
		"Leases":  {Policy: access.AnyUser, State: true, About: "the request for leases"},
		"Figures": {Policy: access.AnyUser, Learner: true, About: "the request for statistics"},
		"Can":     {Policy: access.ByRequest, State: true, About: "the question"},
	})
	return service
}

// maxBrowses limits the calls that read many keys. They take turns, so more of them would only make each slower.
const maxBrowses = 32

// The default and the maximum number of names in a page of Browse.Level.
const (
	defaultNames = 100
	maxNames     = 1000
)

// readPoint is what a call reads: a revision, or the latest state if it is 0.
type readPoint struct {
	revision     int64
	serializable bool // no read index is needed
}

// browseCall is a call of the service that reads keys.
type browseCall struct {
	keyspace.Source
	host  *server.Host
	times *revtime.Index
	ctx   context.Context
	who   access.Caller
}

// reauthorise must be called before anything that was read is sent. It refuses a caller whose
// permissions have changed since the call began.
func (b *browseCall) reauthorise() error {
	if b.host.Node.Auth().Snapshot() == b.who.Users {
		return nil
	}
	who, readable, err := b.host.Access.ReadableSpans(b.ctx)
	if err == nil && !slices.Equal(readable, b.Readable) {
		err = auth.ErrPermissionDenied
	}
	b.who = who
	return err
}

// header returns the header of a response.
func (b *browseCall) header() *holdfastpb.ResponseHeader {
	revision := b.View.Revision()
	if b.Revision > 0 {
		revision = b.Revision
	}
	return b.host.Header(revision)
}

// browse runs read on a view of the store as the caller may see it. read calls progress whenever the
// client has received something. what names the response in the error for a client that stops reading.
func (b *Service) browse(
	ctx context.Context, what string, at readPoint, read func(b *browseCall, progress func()) error,
) error {
	if at.revision < 0 {
		return status.Error(codes.InvalidArgument, "the revision must not be negative; 0 means the latest")
	}
	if !at.serializable {
		if b.host.Node.Status().Learner {
			return rpctypes.ErrGRPCNotSupportedForLearner
		}
		if err := b.host.RefuseRead(ctx); err != nil {
			return err
		}
	}
	view, err := b.host.WholeView(ctx, at.serializable)
	if err != nil {
		return err
	}
	// The permissions are read after the view, so that they are at least as new.
	who, readable, err := b.host.Access.ReadableSpans(ctx)
	if err != nil {
		_ = view.Close()
		return rpcerror.Status(err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	call := &browseCall{host: b.host, times: b.times, ctx: ctx, who: who, Source: keyspace.Source{
		View: view, Revision: ident.Revision(at.revision), Readable: readable,
		Writers: b.host.Writers, Cache: &b.stats}}
	return b.host.SendWithIdleTimeout(what, view.Close, func(progress func()) error { return read(call, progress) })
}

// read is browse for a call that reads many keys, of which a member serves only some at a time.
func (b *Service) read(
	ctx context.Context, what string, at readPoint, read func(b *browseCall, progress func()) error,
) error {
	releaseSlot, err := b.slots.Acquire(ctx)
	if err != nil {
		return err
	}
	defer releaseSlot()
	return b.browse(ctx, what, at, read)
}

// Level serves Browse.Level, which shows the keys as a tree split at a delimiter. It sends a page of the keys and
// prefixes directly below r.Prefix. With r.Figures it then counts the keys and bytes below each, and sends updated
// entries.
func (b *Service) Level(r *holdfastpb.LevelRequest, stream grpc.ServerStreamingServer[holdfastpb.LevelResponse]) error {
	limit, err := limitOrDefault(r.Limit, defaultNames)
	if err != nil {
		return err
	}
	l := keyspace.Level{Prefix: r.Prefix, Delimiter: r.Delimiter, After: r.After, Limit: limit}
	run := b.browse
	if r.Figures {
		run = b.read // counting reads many keys, so few such calls run at a time
	}
	return run(stream.Context(), "level", readPoint{r.Revision, r.Serializable}, func(b *browseCall, progress func()) error {
		send := func(names []keyspace.Name, more bool) error {
			if err := b.reauthorise(); err != nil {
				return err
			}
			err := stream.Send(&holdfastpb.LevelResponse{Header: b.header(), Names: b.namesOf(names), More: more})
			progress()
			return err
		}
		names, more, err := b.Names(b.ctx, l)
		if err == nil {
			err = send(names, more)
		}
		if err != nil || !r.Figures {
			return err
		}
		return b.Measure(b.ctx, l, names, func(changed []keyspace.Name) error { return send(changed, false) })
	})
}

// namesOf converts entries of the key tree (keys or prefixes) to messages, each with the time of its last change if the
// member remembers it.
func (b *browseCall) namesOf(names []keyspace.Name) []*holdfastpb.Name {
	list := make([]*holdfastpb.Name, len(names))
	for i, n := range names {
		list[i] = &holdfastpb.Name{Name: n.Name, Below: n.IsPrefix, Keys: n.Keys, Bytes: n.Bytes, Changed: int64(n.Changed), Exact: n.Exact}
		if at, ok := b.times.MadeAt(n.Changed); ok {
			list[i].Time = at.UnixMilli()
		}
	}
	return list
}
