package jsonapi

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"

	"holdfast/internal/holdfastpb"
)

// The library is grpc-gateway. Its generated handlers serve the paths that have no route.

// route is a path and the method that serves it.
type route struct {
	path, method      string
	request, response protoreflect.MessageDescriptor
	form              form
}

// form says which sides of a call are streams.
type form int

const (
	unary    form = iota
	streamed      // the response is a stream
	duplex        // the request is one too
)

// routeOf returns the route of a method that has a descriptor.
func routeOf(path string, m protoreflect.MethodDescriptor) route {
	r := route{path, "/" + string(m.Parent().FullName()) + "/" + string(m.Name()), m.Input(), m.Output(), unary}
	if m.IsStreamingClient() {
		r.form = duplex
	} else if m.IsStreamingServer() {
		r.form = streamed
	}
	return r
}

func etcdRoute(path string, service, method protoreflect.Name) route {
	return routeOf(path, pb.File_rpc_proto.Services().ByName(service).Methods().ByName(method))
}

// etcdRoutes returns the routes that replace handlers of the library. They need all descriptors of etcd's API, which a
// command of the client need not decode.
var etcdRoutes = sync.OnceValue(func() []route {
	return []route{
		// These answers grow with the store. The library would hold one several times: encoded, decoded, and as JSON.
		etcdRoute("/v3/kv/range", "KV", "Range"),
		etcdRoute("/v3/kv/txn", "KV", "Txn"),
		etcdRoute("/v3/kv/deleterange", "KV", "DeleteRange"),
		etcdRoute("/v3/lease/timetolive", "Lease", "LeaseTimeToLive"),
		etcdRoute("/v3/kv/lease/timetolive", "Lease", "LeaseTimeToLive"),
		etcdRoute("/v3/lease/leases", "Lease", "LeaseLeases"),
		etcdRoute("/v3/kv/lease/leases", "Lease", "LeaseLeases"),
		// If JSON in a stream of requests cannot be decoded, the library leaves the client waiting for ever.
		etcdRoute("/v3/watch", "Watch", "Watch"),
		etcdRoute("/v3/lease/keepalive", "Lease", "LeaseKeepAlive"),
	}
})

// isClientStream reports whether the body of a request to path is a stream of messages.
func isClientStream(path string) bool {
	return slices.ContainsFunc(etcdRoutes(), func(r route) bool { return r.form == duplex && r.path == path })
}

// holdfastServices are Holdfast's own services that are available as JSON. A path has the names of the service
// and the method in lower case, as in /v3/browse/level.
var holdfastServices = []protoreflect.ServiceDescriptor{
	holdfastpb.File_internal_holdfastpb_browse_proto.Services().ByName("Browse"),
	holdfastpb.File_internal_holdfastpb_history_proto.Services().ByName("History"),
}

// registerRoutes registers all routes. The mux prefers them to the library's handlers, which were registered earlier.
func (g *Gateway) registerRoutes() error {
	routes, err := lockRoutes()
	for _, service := range holdfastServices {
		for i := range service.Methods().Len() {
			m := service.Methods().Get(i)
			routes = append(routes, routeOf(prefix+strings.ToLower(string(service.Name())+"/"+string(m.Name())), m))
		}
	}
	for _, r := range append(routes, etcdRoutes()...) {
		err = errors.Join(err, g.mux.HandlePath(http.MethodPost, r.path, g.routeHandler(r)))
	}
	return err
}

// routeHandler returns the HTTP handler of a route.
func (g *Gateway) routeHandler(m route) runtime.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request, _ map[string]string) {
		in, out := runtime.MarshalerForRequest(g.mux, r)
		ctx, err := runtime.AnnotateContext(r.Context(), g.mux, r, m.method, runtime.WithHTTPPathPattern(m.path))
		if err == nil {
			err = g.call(runtime.NewServerMetadataContext(ctx, runtime.ServerMetadata{}), m, in.NewDecoder(r.Body), out, w, r)
		}
		if err != nil {
			runtime.HTTPError(r.Context(), g.mux, out, w, r, err)
		}
	}
}

// call decodes the JSON body, which may be empty, calls the method, and writes the response or the stream of responses
// as JSON. After an error it has written nothing.
func (g *Gateway) call(ctx context.Context, m route, in runtime.Decoder, out runtime.Marshaler, w http.ResponseWriter, r *http.Request) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	request := newMessage(m.request)
	if m.form != duplex {
		if err := in.Decode(request); err != nil && !errors.Is(err, io.EOF) {
			return status.Error(codes.InvalidArgument, err.Error())
		}
	}
	if m.form == unary {
		answer := newAnswer(m.response)
		err := g.config.Conn.Invoke(ctx, m.method, request, answer)
		if err == nil && answer.body == nil {
			runtime.ForwardResponseMessage(ctx, g.mux, out, w, r, answer.Message)
		} else if err == nil {
			err = g.writeLarge(ctx, answer, out, newChunkWriter(w, r), "", "")
		}
		return err
	}
	stream, err := g.config.Conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: m.form == duplex, ServerStreams: true}, m.method)
	if err != nil {
		return err
	}
	if m.form == duplex {
		go sendRequests(stream, m.request, in, cancel)
	} else if err := stream.SendMsg(request); err != nil && !errors.Is(err, io.EOF) {
		return err
	} else if err := stream.CloseSend(); err != nil {
		return err
	}
	g.forwardStream(ctx, out, w, r, m.response, func(response any) error {
		err := stream.RecvMsg(response)
		if err != nil && !errors.Is(err, io.EOF) {
			if cause, ok := status.FromError(context.Cause(ctx)); ok && cause.Code() != codes.OK {
				err = cause.Err()
			}
		}
		return err
	})
	return nil
}

// sendRequests forwards the client's messages to the stream until the client closes its side or the stream ends. It
// calls fail with what is wrong with a message.
func sendRequests(stream grpc.ClientStream, of protoreflect.MessageDescriptor, in runtime.Decoder, fail func(error)) {
	for {
		m := newMessage(of)
		switch err := in.Decode(m); {
		case errors.Is(err, io.EOF):
			_ = stream.CloseSend()
			return
		case err != nil:
			fail(status.Error(codes.InvalidArgument, err.Error()))
			return
		case stream.SendMsg(m) != nil:
			return // the stream has ended, and its receiver has the reason
		}
	}
}
