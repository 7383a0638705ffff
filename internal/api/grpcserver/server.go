// Package grpcserver is a gRPC server, made for many small calls. It is the transport below package
// server. Requests that are not gRPC go to an ordinary http.Handler on the same connections.
//
// Each connection has a reader goroutine and a writer goroutine. The reader decodes frames in its buffer and caches the
// decoded headers, so a call that repeats the headers of an earlier one allocates only the call and its message. Unary
// calls can be served on the reader goroutine itself (see DirectHandler). All others run on a pool of goroutines.
// Answers are encoded into the connection's pending batch, which the writer sends with one system call. A large answer
// can be encoded piece by piece, as the client reads it (see Lazy).
//
//	T1  No client can make the process panic or use unbounded memory: see limits.go.
//	T2  The reader never waits for a handler, nor for the client to read. So it always sees the
//	    client's WINDOW_UPDATE frames, and the two sides cannot deadlock.
//	T3  The buffer of a message is freed exactly once: when it has been written, or when its call
//	    or connection has ended.
//	T4  The connection forgets a call that was answered or has ended. What its handler does
//	    afterwards has no effect.
//	T5  When Stop or GracefulStop has returned, no goroutine of a connection is left.
//	T6  The last stream id of a GOAWAY is never below a stream that a handler has got, and no later
//	    stream reaches a handler. So a client may repeat every call after it.
//
// Use: New, RegisterService and HandleDirect, then Serve.
package grpcserver

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"

	"holdfast/internal/lib/invariant"
)

// Options are the settings of a Server. A zero value means the default.
type Options struct {
	// Codec encodes and decodes every message, whatever content type the client names. It is required.
	Codec encoding.CodecV2
	// MaxReceiveBytes limits the size of a message, also after decompression. The default is 4 MiB.
	MaxReceiveBytes int
	// MaxStreams limits the concurrent calls of a connection. The default is 65,536. A call counts
	// until its answer is written and its handler has returned.
	MaxStreams uint32
	// MaxHeaderListBytes limits the headers of a call, counted as in HTTP/2. The default is 64 KiB.
	MaxHeaderListBytes uint32
	KeepAlive          KeepAlive
	// Claim returns the Claim that counts the unfinished requests of a new connection. If it is nil,
	// each connection has only its own limit.
	Claim func(*peer.Peer) Claim
	// Stats are notified of every connection and call, as in grpc-go.
	Stats []stats.Handler
	// HTTPHandler serves requests whose content type is not gRPC's, on the same connections. If it is
	// nil, they are refused. The only panic allowed to it is http.ErrAbortHandler.
	HTTPHandler http.Handler
	// UnknownServiceMessage is the error message for calls of unknown services. If it is empty, the
	// message says that the service is unknown.
	UnknownServiceMessage string
}

// KeepAlive sets how the server treats silent connections and frequent pings. It combines
// keepalive.EnforcementPolicy and keepalive.ServerParameters of grpc-go.
type KeepAlive struct {
	MinTime             time.Duration // least time between pings of a client; default 5 min
	PermitWithoutStream bool          // also for a client without calls, which may otherwise ping once in 2 h
	Interval            time.Duration // silence after which the server pings the client; default 2 h
	Timeout             time.Duration // then, silence after which it closes the connection; default 20 s
}

// Server serves gRPC. All methods may be called from any goroutine.
type Server struct {
	o           Options
	methods     map[string]*method // by /service/name; read-only once a listener is served
	services    map[string]bool
	httpMethod  *method // handles the requests that are not gRPC
	workers     workers
	stopWorkers func()
	postponed   postponed
	observers   observers

	serving  sync.WaitGroup // running connections
	handlers sync.WaitGroup // running handlers
	mu       struct {
		sync.Mutex
		listeners   map[net.Listener]bool
		connections map[*connection]bool
		draining    bool // no new connection is accepted
	}
}

// method is the handler of a path.
type method struct {
	path          string
	impl          any
	direct        DirectHandler
	openStream    StreamOpener
	unary         grpc.MethodHandler
	stream        grpc.StreamHandler
	clientStreams bool // the client may send several messages
	serverStreams bool // the handler may send several messages
}

// New returns a server that serves nothing yet.
func New(o Options) *Server {
	invariant.Check(o.Codec != nil, "an rpc server without a codec")
	o.MaxReceiveBytes = cmp.Or(o.MaxReceiveBytes, 4<<20)
	o.MaxStreams = cmp.Or(o.MaxStreams, 1<<16)
	o.MaxHeaderListBytes = cmp.Or(o.MaxHeaderListBytes, 64<<10)
	o.KeepAlive.MinTime = cmp.Or(o.KeepAlive.MinTime, 5*time.Minute)
	o.KeepAlive.Interval = cmp.Or(o.KeepAlive.Interval, 2*time.Hour)
	o.KeepAlive.Timeout = cmp.Or(o.KeepAlive.Timeout, 20*time.Second)
	s := &Server{o: o, methods: map[string]*method{}, services: map[string]bool{}, observers: o.Stats}
	s.httpMethod = &method{stream: s.serveHTTP}
	s.workers.idle = make(chan *Call)
	s.stopWorkers = sync.OnceFunc(func() { close(s.workers.idle) })
	s.mu.listeners = map[net.Listener]bool{}
	s.mu.connections = map[*connection]bool{}
	return s
}

// RegisterService registers the methods of a service. It must not be called after Serve.
func (s *Server) RegisterService(desc *grpc.ServiceDesc, impl any) {
	s.services[desc.ServiceName] = true
	for _, d := range desc.Methods {
		m := s.method("/" + desc.ServiceName + "/" + d.MethodName)
		m.unary, m.impl = d.Handler, impl
	}
	for _, d := range desc.Streams {
		m := s.method("/" + desc.ServiceName + "/" + d.StreamName)
		m.stream, m.impl, m.clientStreams, m.serverStreams = d.Handler, impl, d.ClientStreams, d.ServerStreams
	}
}

// HandleDirect registers h for the unary method /service/name. h is asked before the method's
// ordinary handler. HandleDirect must not be called after Serve.
func (s *Server) HandleDirect(path string, h DirectHandler) { s.method(path).direct = h }

func (s *Server) method(path string) *method {
	m := s.methods[path]
	if m == nil {
		m = &method{path: path}
		s.methods[path] = m
	}
	return m
}

// methodOf returns the method of a path, or an error with the text of grpc-go.
func (s *Server) methodOf(path string) (*method, *status.Status) {
	if m := s.methods[path]; m != nil {
		return m, nil
	}
	slash := strings.LastIndex(path, "/")
	if slash < 1 || path[0] != '/' {
		return nil, status.Newf(codes.Unimplemented, "malformed method name: %q", path)
	}
	service, name := path[1:slash], path[slash+1:]
	if !s.services[service] && s.o.UnknownServiceMessage != "" {
		return nil, status.New(codes.Unimplemented, s.o.UnknownServiceMessage)
	}
	if !s.services[service] {
		return nil, status.Newf(codes.Unimplemented, "unknown service %v", service)
	}
	return nil, status.Newf(codes.Unimplemented, "unknown method %v for service %v", name, service)
}

// errStopped is returned by Serve if the server was stopped before.
var errStopped = errors.New("rpc: the server has been stopped")

// Serve accepts and serves the connections of l until the server is stopped, and closes l. It returns nil after Stop
// and GracefulStop, and otherwise the error of Accept. It may run for several listeners at the same time.
func (s *Server) Serve(l net.Listener) error {
	defer l.Close()
	s.mu.Lock()
	if s.mu.draining {
		s.mu.Unlock()
		return errStopped
	}
	s.mu.listeners[l] = true
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		delete(s.mu.listeners, l)
		s.mu.Unlock()
	}()
	for {
		conn, err := l.Accept()
		if err != nil {
			if s.draining() {
				return nil
			}
			if t, ok := err.(interface{ Temporary() bool }); ok && t.Temporary() {
				time.Sleep(5 * time.Millisecond) // too many open files: wait until some are closed
				continue
			}
			return fmt.Errorf("accept connections: %w", err)
		}
		s.startConnection(conn)
	}
}

func (s *Server) draining() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.draining
}

// startConnection starts to serve a connection. If the server is stopping, it closes the connection.
func (s *Server) startConnection(conn net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.draining {
		_ = conn.Close()
		return
	}
	c := newConnection(s, conn)
	if d, ok := conn.(interface{ OnDrain(func()) }); ok {
		d.OnDrain(c.drain)
	}
	s.mu.connections[c] = true
	s.serving.Go(func() {
		c.serve()
		s.mu.Lock()
		delete(s.mu.connections, c)
		s.mu.Unlock()
	})
}

// GracefulStop refuses new connections and calls, and returns when all running calls have ended. Stop ends them early.
func (s *Server) GracefulStop() {
	for _, c := range s.close() {
		c.drain()
	}
	s.await()
	s.handlers.Wait()
}

// Stop closes all connections, which cancels their calls. It returns when the connections have
// ended; a handler may still run.
func (s *Server) Stop() {
	for _, c := range s.close() {
		_ = c.conn.Close()
	}
	s.await()
}

// close closes the listeners and returns the open connections. No connection is added afterwards.
func (s *Server) close() []*connection {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.draining = true
	for l := range s.mu.listeners {
		_ = l.Close()
	}
	return slices.Collect(maps.Keys(s.mu.connections))
}

// await waits until the connections have ended, and then ends the idle workers.
func (s *Server) await() {
	s.serving.Wait()
	s.stopWorkers()
}
