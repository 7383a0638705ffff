package grpcserver

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
)

// httpStream is an HTTP request that is not a gRPC call, on a stream of the same connection. The connection treats it
// as a streaming call whose data is not split into messages, so flow control and cancellation work as for calls. The
// handler gets an ordinary request and an ordinary http.ResponseWriter.
//
//	P1  A plain HTTP request holds at most one window of its request (window.go) and maxHTTPQueuedBytes of its
//	    answer, whatever the client sends or does not read.
//	P2  The handler's goroutine stays until the client has read the answer, or until
//	    lastReadTimeout. So limits on running handlers also limit unread answers.
//	P3  The reader only stores the data of a plain HTTP request.
type httpStream struct {
	call      *Call
	method    string
	path      string
	authority string
	host      string // the Host header; if it differs from authority, the request is ambiguous
	header    http.Header
	bodiless  bool // the request ended with its headers

	// The lock of the connection guards the other fields.

	readDeadline    time.Time // read deadline of the body
	expectsContinue bool      // the client expects 100 Continue before it sends the body
	handlerDone     bool      // the handler has returned
}

// newHTTPStream builds the state of an HTTP/2 request that is not gRPC from its header fields. pseudo holds :method,
// :scheme, :path and :authority, in this order.
func newHTTPStream(pseudo [4]string, fields []hpack.HeaderField) *httpStream {
	p := &httpStream{method: pseudo[0], path: pseudo[2], authority: pseudo[3], header: make(http.Header, len(fields))}
	for _, f := range fields {
		switch {
		case strings.HasPrefix(f.Name, ":"):
		case f.Name == "host":
			p.host = f.Value
		default:
			p.header.Add(f.Name, f.Value)
		}
	}
	// Clients may split cookies into several headers, which handlers do not expect (RFC 9113, section 8.2.3).
	if cookies := p.header["Cookie"]; len(cookies) > 1 {
		p.header["Cookie"] = []string{strings.Join(cookies, "; ")}
	}
	p.expectsContinue = strings.EqualFold(p.header.Get("Expect"), "100-continue")
	p.header.Del("Expect")
	return p
}

// beginHTTP passes a request that is not gRPC to the HTTP handler, or keeps it waiting (park) while the client does not
// read earlier responses. Only the goroutine that reads the connection calls it.
func (c *connection) beginHTTP(call *Call) {
	p := call.headers.httpStream
	p.call, p.bodiless = call, call.in.ended
	if p.bodiless {
		c.deliverEnd(call, io.EOF)
	}
	call.in.dispatched = true
	if !c.congested.Load() || !c.park(call) {
		c.server.run(call)
	}
}

// serveHTTP runs the http.Handler for a request that is not gRPC, as if it were a streaming call. If the handler aborts
// or leaves its response incomplete, the stream is reset.
func (s *Server) serveHTTP(_ any, stream grpc.ServerStream) error {
	call := (*Call)(stream.(*serverStream))
	p := call.headers.httpStream
	w := &httpWriter{stream: p, header: http.Header{}, length: -1}
	defer func() {
		r := recover()
		if r != nil && r != http.ErrAbortHandler {
			panic(r)
		}
		call.conn.mu.Lock()
		defer call.conn.mu.Unlock()
		p.reset() // no effect if the answer is complete
		call.conn.startIdleTimer()
	}()
	r, err := p.request()
	if err != "" {
		http.Error(w, err, http.StatusBadRequest)
	} else {
		s.o.HTTPHandler.ServeHTTP(w, r)
	}
	w.finish()
	return nil
}

// request returns the request for the handler, or an error message for the client.
func (p *httpStream) request() (*http.Request, string) {
	p.authority = cmp.Or(p.authority, p.host)
	if p.host != "" && p.host != p.authority {
		return nil, "the request names two hosts, in :authority and in Host"
	}
	u, err := url.ParseRequestURI(p.path) // it accepts the "*" of OPTIONS
	if err != nil {
		return nil, "the path of the request is malformed"
	}
	c := p.call.conn
	r := &http.Request{
		Method: p.method, URL: u, RequestURI: p.path, Host: p.authority, Header: p.header,
		Proto: "HTTP/2.0", ProtoMajor: 2,
		RemoteAddr: c.peer.Addr.String(), ContentLength: int64(p.call.headers.length), Body: (*httpBody)(p),
	}
	if p.bodiless {
		r.Body, r.ContentLength = http.NoBody, 0
	}
	if info, ok := c.peer.AuthInfo.(credentials.TLSInfo); ok {
		r.TLS = &info.State
	}
	return r.WithContext(&httpContext{(*callContext)(p.call)}), ""
}

// httpContext is the context of a plain HTTP request. It hides gRPC's values, with which a handler
// could answer as in a gRPC call.
type httpContext struct{ *callContext }

// Value returns the values that net/http keeps in the context of a request, and those of the connection.
func (c *httpContext) Value(key any) any {
	switch key {
	case metadataKey, transportKey:
		return nil
	case http.LocalAddrContextKey:
		return c.conn.peer.LocalAddr
	}
	return c.callContext.Value(key)
}

var _ interface {
	context.Context
	AfterFunc(func()) func() bool
} = (*httpContext)(nil)

// await waits until ready returns true, the deadline has passed or the call is closed. The caller holds the lock of the
// connection, which await releases while it waits. The lock guards *deadline, which may change in the meantime.
func (p *httpStream) await(deadline *time.Time, ready func() bool) error {
	c, call := p.call.conn, p.call
	for !ready() {
		if call.closed {
			return errClientCancelled
		}
		c.signal() // the client may wait for pending data
		if deadline.IsZero() {
			call.stream.changed.Wait()
			continue
		}
		left := time.Until(*deadline)
		if left <= 0 {
			return os.ErrDeadlineExceeded
		}
		timer := time.AfterFunc(left, func() { c.wakeCall(call) })
		call.stream.changed.Wait()
		timer.Stop()
	}
	return nil
}

// reset resets the stream of a plain HTTP request whose answer is not complete. The caller holds
// the lock of the connection.
func (p *httpStream) reset() {
	p.handlerDone = true
	p.call.conn.resetCall(p.call, http2.ErrCodeInternal)
}

// startIdleTimer starts a timer that drains a connection after idleTimeout without a request, as servers do with
// HTTP/1. It is called only for connections that have carried plain HTTP requests. The caller holds mu.
func (c *connection) startIdleTimer() {
	if len(c.mu.calls) > 0 || c.mu.ended || c.mu.idleTimer != nil {
		return
	}
	newest := c.mu.newest
	c.mu.idleTimer = time.AfterFunc(idleTimeout, func() {
		c.mu.Lock()
		c.mu.idleTimer = nil
		quiet := len(c.mu.calls) == 0 && c.mu.newest == newest
		if !quiet {
			c.startIdleTimer()
		}
		c.mu.Unlock()
		if quiet {
			c.drain()
		}
	})
}
