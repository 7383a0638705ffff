package server

import (
	"context"
	"io"
	"strings"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"holdfast/internal/api/access"
	"holdfast/internal/api/rpcerror"
	"holdfast/internal/lib/clientkind"
)

// localConn is a connection to the server within its process, for the gateway. It has no socket. It
// calls the same handlers as gRPC, with the same checks. The context of a call identifies its
// client, by the peer and the outgoing metadata: see incomingContext.
type localConn struct{ s *Server }

// Local returns a connection to the server that stays within the process. The context of a call contains the client's
// peer, with the state of TLS for the client's certificate, and its outgoing metadata.
func (s *Server) Local() grpc.ClientConnInterface { return &localConn{s} }

// incomingContext converts the context of a client's call to that of the handler. It drops the metadata by which a
// gateway in another process identifies itself: here the peer is the client, and the client's own certificate counts.
func incomingContext(ctx context.Context) context.Context {
	sent, _ := metadata.FromOutgoingContext(ctx)
	received := metadata.MD{"user-agent": {clientkind.OwnAgent}} // the gateway sends that of its client
	for key, values := range sent {
		if !strings.HasPrefix(key, "grpcgateway-") {
			received[key] = values
		}
	}
	return access.WithLocal(metadata.NewIncomingContext(ctx, received))
}

// Invoke calls the handler of a unary method within the process. The messages are encoded and decoded as over gRPC. A
// large response is handed over encoded if response can take it so (largeReceiver).
func (l *localConn) Invoke(ctx context.Context, name string, request, response any, _ ...grpc.CallOption) error {
	m, ok := l.s.byName[name]
	if !ok || m.serveUnary == nil {
		return status.Errorf(codes.Unimplemented, "unknown method %s", name)
	}
	encoded, err := l.encode(request)
	if err != nil {
		return err
	}
	answered, err := m.serveUnary(nil, incomingContext(ctx), func(into any) error { return l.s.codec.Unmarshal(encoded, into) }, nil)
	if err != nil {
		return rpcerror.Status(err)
	}
	if a, ok := answered.(*answer); ok && a.lazy != nil {
		if to, ok := response.(largeReceiver); ok {
			to.TakeLarge(a.Lazy())
			return nil
		}
		if answered, err = l.s.large.materialize(ctx, a); err != nil {
			return err
		}
	}
	pieces, err := l.s.codec.Marshal(answered)
	if err != nil {
		return err
	}
	return l.decode(pieces, response)
}

// largeReceiver is a response message that can take a large response in protobuf encoding instead. It
// must close body, which until then counts against the limits for answers.
type largeReceiver interface {
	TakeLarge(size int, body io.ReadCloser)
}

// NewStream calls a streaming method. The handler runs on its own goroutine until it returns or ctx
// ends. The caller must read until it gets an error, or end ctx.
func (l *localConn) NewStream(ctx context.Context, desc *grpc.StreamDesc, name string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	m, ok := l.s.byName[name]
	if !ok || m.serveStream == nil {
		return nil, status.Errorf(codes.Unimplemented, "unknown method %s", name)
	}
	ctx, cancel := context.WithCancel(incomingContext(ctx))
	p := &pipe{
		local:     l,
		single:    !desc.ClientStreams,
		ctx:       ctx,
		requests:  make(chan mem.BufferSlice),
		responses: make(chan mem.BufferSlice),
		closed:    make(chan struct{}),
		ended:     make(chan struct{}),
	}
	go func() {
		defer cancel()
		defer close(p.ended)
		p.err = io.EOF
		if err := m.serveStream(nil, (*serverEnd)(p)); err != nil {
			p.err = rpcerror.Status(err)
		}
	}()
	return (*clientEnd)(p), nil
}

// encode encodes a message as a client's codec does. The server's own codec, which counts, decodes it.
func (l *localConn) encode(v any) (mem.BufferSlice, error) {
	var clientSide Codec
	return clientSide.Marshal(v)
}

// decode passes a response to v, and takes over its buffers.
func (l *localConn) decode(pieces mem.BufferSlice, v any) error {
	defer pieces.Free()
	if to, ok := v.(largeReceiver); ok && pieces.Len() > largeBytes {
		to.TakeLarge(pieces.Len(), pieces.Reader())
		return nil
	}
	var clientSide Codec
	return clientSide.Unmarshal(pieces, v)
}

// pipe is a streaming call in progress. A message is handed over when the other side receives it; nothing is buffered.
type pipe struct {
	local     *localConn
	single    bool // the method takes one request; then generated clients return SendMsg's error
	ctx       context.Context
	requests  chan mem.BufferSlice
	responses chan mem.BufferSlice
	closed    chan struct{} // the client has called CloseSend
	closeOnce sync.Once
	ended     chan struct{} // the handler has returned
	err       error         // the error for the client; set before ended is closed
}

// clientEnd is the client's side of a pipe.
type clientEnd pipe

// Header returns no metadata, since the handlers send none.
func (c *clientEnd) Header() (metadata.MD, error) { return metadata.MD{}, nil }

// Trailer returns no metadata.
func (c *clientEnd) Trailer() metadata.MD { return metadata.MD{} }

// Context returns the context of the call.
func (c *clientEnd) Context() context.Context { return c.ctx }

// CloseSend tells the handler that no more requests come.
func (c *clientEnd) CloseSend() error {
	c.closeOnce.Do(func() { close(c.closed) })
	return nil
}

// SendMsg passes a request to the handler. It returns io.EOF if the handler has returned; RecvMsg
// then returns the reason.
func (c *clientEnd) SendMsg(m any) error {
	encoded, err := c.local.encode(m)
	if err != nil {
		return err
	}
	select {
	case c.requests <- encoded:
		return nil
	case <-c.ctx.Done(): // this also follows the end of the handler, whose error must take precedence
	}
	select {
	case <-c.ended:
		if c.single {
			return nil // RecvMsg returns the reason
		}
		return io.EOF
	default:
		return status.FromContextError(c.ctx.Err()).Err()
	}
}

// RecvMsg waits for the next response. It returns io.EOF after the last.
func (c *clientEnd) RecvMsg(m any) error {
	select {
	case pieces := <-c.responses:
		return c.local.decode(pieces, m)
	case <-c.ended:
		return c.err
	}
}

// serverEnd is the handler's side of a pipe.
type serverEnd pipe

// SetHeader does nothing, since the client would not see it.
func (e *serverEnd) SetHeader(metadata.MD) error { return nil }

// SendHeader does nothing.
func (e *serverEnd) SendHeader(metadata.MD) error { return nil }

// SetTrailer does nothing.
func (e *serverEnd) SetTrailer(metadata.MD) {}

// Context returns the context of the call.
func (e *serverEnd) Context() context.Context { return e.ctx }

// SendMsg passes a response to the client. It blocks until the client receives it.
func (e *serverEnd) SendMsg(m any) error {
	pieces, err := e.local.s.codec.Marshal(m)
	if err != nil {
		return err
	}
	select {
	case e.responses <- pieces:
		return nil
	case <-e.ctx.Done():
		pieces.Free()
		return status.FromContextError(e.ctx.Err()).Err()
	}
}

// RecvMsg waits for the next request. It returns io.EOF when the client has closed its side.
func (e *serverEnd) RecvMsg(m any) error {
	select {
	case encoded := <-e.requests:
		return e.local.s.codec.Unmarshal(encoded, m)
	case <-e.closed:
		return io.EOF
	case <-e.ctx.Done():
		return status.FromContextError(e.ctx.Err()).Err()
	}
}
