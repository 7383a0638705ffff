package server

import (
	"context"
	"slices"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/api/access"
	"holdfast/internal/api/rpcerror"
	"holdfast/internal/feature/diagnose/keyspace"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/listener"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/mvcc"
)

// browseServer serves holdfast.v1.Browse, which etcd does not have. It shows the keys that a caller may read as a tree,
// split at a delimiter. A name is a key or a prefix in that tree; its figures are its numbers of keys and bytes.
type browseServer struct {
	holdfastpb.UnimplementedBrowseServer
	s     *Server
	slots *listener.Limiter // limits calls that read many keys
	stats keyspace.StatsCache
	peers activityCache
}

// registerBrowse adds the service to s.
func registerBrowse(s *Server) {
	slots := listener.NewLimiter("searches and counts of keys", "wait for some to finish, or cancel them", maxBrowses)
	s.browser = &browseServer{s: s, slots: slots}
	s.register(&holdfastpb.Browse_ServiceDesc, s.browser, Rules{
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
	s   *Server
	ctx context.Context
	who access.Caller
}

// reauthorise must be called before anything that was read is sent. It refuses a caller whose
// permissions have changed since the call began.
func (b *browseCall) reauthorise() error {
	if b.s.node.Auth().Snapshot() == b.who.Users {
		return nil
	}
	who, readable, err := b.s.Access.ReadableSpans(b.ctx)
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
	return b.s.holdfastHeader(revision)
}

// browse runs read on a view of the store as the caller may see it. read calls progress whenever the
// client has received something. what names the response in the error for a client that stops reading.
func (b *browseServer) browse(ctx context.Context, what string, at readPoint, read func(b *browseCall, progress func()) error) error {
	if at.revision < 0 {
		return status.Error(codes.InvalidArgument, "the revision must not be negative; 0 means the latest")
	}
	if !at.serializable {
		if b.s.node.Status().Learner {
			return rpctypes.ErrGRPCNotSupportedForLearner
		}
		if err := b.s.refuseRead(ctx); err != nil {
			return err
		}
	}
	view, err := b.s.openView(ctx, at.serializable, (*mvcc.Store).WholeView)
	if err != nil {
		return err
	}
	who, readable, err := b.s.Access.ReadableSpans(ctx) // after the view, so that the permissions are at least as new
	if err != nil {
		_ = view.Close()
		return rpcerror.Status(err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	call := &browseCall{s: b.s, ctx: ctx, who: who, Source: keyspace.Source{
		View: view, Revision: ident.Revision(at.revision), Readable: readable, Writers: b.s.o.Writers, Cache: &b.stats}}
	return b.s.sendWithIdleTimeout(what, view.Close, func(progress func()) error { return read(call, progress) })
}

// read is browse for a call that reads many keys, of which a member serves only some at a time.
func (b *browseServer) read(ctx context.Context, what string, at readPoint, read func(b *browseCall, progress func()) error) error {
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
func (b *browseServer) Level(r *holdfastpb.LevelRequest, stream grpc.ServerStreamingServer[holdfastpb.LevelResponse]) error {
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
		if at, ok := b.s.o.Times.MadeAt(n.Changed); ok {
			list[i].Time = at.UnixMilli()
		}
	}
	return list
}
