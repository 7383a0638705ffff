package ports

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"google.golang.org/grpc/status"

	"holdfast/internal/lib/listener"
)

// Limits of an HTTP/1 connection. Package grpcserver has those of HTTP/2.
const (
	httpHeaderTimeout  = 10 * time.Second
	httpIdleTimeout    = 2 * time.Minute
	MaxHTTPHeaderBytes = 64 << 10
)

func (s *Set) newHTTP(handler http.Handler) *http.Server {
	errorLog, _ := zap.NewStdLogAt(s.o.Logger, zapcore.WarnLevel) // it fails only for an unknown level
	return &http.Server{
		Handler:           withTLS(rejectHTTP1GRPC(handler)),
		ConnContext:       withConnection,
		ReadHeaderTimeout: httpHeaderTimeout,
		IdleTimeout:       httpIdleTimeout,
		MaxHeaderBytes:    MaxHTTPHeaderBytes,
		ErrorLog:          errorLog,
	}
}

// checkHost refuses requests without TLS whose host is not on the list, if there is a list. This
// protects against DNS rebinding, where a web page makes its own host name resolve to this member.
func (s *Set) checkHost(h http.Handler) http.Handler {
	if len(s.o.Settings.HostWhitelist) == 0 || slices.Contains(s.o.Settings.HostWhitelist, "*") {
		return h
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := r.Host
		if name, _, err := net.SplitHostPort(host); err == nil {
			host = name
		}
		if r.TLS == nil && !slices.Contains(s.o.Settings.HostWhitelist, host) {
			http.Error(w, fmt.Sprintf("this member does not serve the host %q: add it to --host-whitelist, or use TLS", host), http.StatusMisdirectedRequest)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// recoverHTTP stops the member when h panics. The client gets no complete answer.
func (s *Set) recoverHTTP(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			switch p := recover(); p {
			case nil:
			case http.ErrAbortHandler:
				panic(p)
			default:
				s.o.Panicked("HTTP "+r.URL.Path, p)
				panic(http.ErrAbortHandler)
			}
		}()
		h.ServeHTTP(w, r)
	})
}

// serveHTTP2 serves an HTTP/2 request that is not gRPC, like an HTTP/1 request to the same port. An HTTP/1 connection
// has one request at a time, so the limit of these requests is that of connections.
func (s *Set) serveHTTP2(w http.ResponseWriter, r *http.Request) {
	releaseSlot, err := s.httpSlots.Acquire(r.Context())
	if err != nil {
		http.Error(w, status.Convert(err).Message(), http.StatusServiceUnavailable)
		return
	}
	defer releaseSlot()
	kind := Everything
	if c, ok := listener.FromContext(r.Context()); ok {
		kind = Kind(c.Kind())
		r = r.WithContext(withConnection(r.Context(), c))
	}
	s.http[kind].Handler.ServeHTTP(w, r)
}

// rejectAll returns a handler that answers every request with an error message.
func rejectAll(message string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, message, http.StatusMisdirectedRequest) })
}

// rejectHTTP1GRPC refuses gRPC calls that a proxy has converted to HTTP/1 requests.
func rejectHTTP1GRPC(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		kind, _, _ := strings.Cut(r.Header.Get("Content-Type"), ";")
		if kind, _, _ = strings.Cut(kind, "+"); kind == "application/grpc" && r.ProtoMajor < 2 {
			http.Error(w, needsHTTP2, http.StatusHTTPVersionNotSupported)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// connectionKey is the key of a *listener.Conn in the context of an HTTP request.
type connectionKey struct{}

// withConnection adds conn to the context of HTTP requests, where handlers find it.
func withConnection(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, connectionKey{}, conn)
}

// withTLS sets Request.TLS. net/http does so only for connections on which it made the handshake itself.
func withTLS(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if c, ok := r.Context().Value(connectionKey{}).(*listener.Conn); ok && r.TLS == nil {
			if state, ok := c.TLS(); ok {
				r.TLS = &state
			}
		}
		h.ServeHTTP(w, r)
	})
}

// ClientAddress returns the address of an HTTP request's client. A call within the process whose peer
// has this address counts for the client's connection.
func ClientAddress(r *http.Request) net.Addr {
	if c, ok := r.Context().Value(connectionKey{}).(*listener.Conn); ok {
		return c.RemoteAddr()
	}
	return textAddress(r.RemoteAddr)
}

// textAddress is an address in the format of http.Request.RemoteAddr.
type textAddress string

// Network returns the name of the network.
func (textAddress) Network() string { return "tcp" }

// String returns the address.
func (a textAddress) String() string { return string(a) }
