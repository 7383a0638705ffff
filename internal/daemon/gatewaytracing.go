package daemon

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"go.opentelemetry.io/otel/attribute"
	otelcodes "go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// gateway returns a handler that traces the requests to h. Each has a span in the trace that its
// headers name. The span of a watch or a WebSocket ends when it is closed.
func (t *tracing) gateway(h http.Handler) http.Handler {
	if t == nil {
		return h
	}
	tracer := t.provider.Tracer(tracerName)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx := propagators.Extract(r.Context(), propagation.HeaderCarrier(r.Header))
		ctx, span := tracer.Start(ctx, "HTTP", trace.WithSpanKind(trace.SpanKindServer), trace.WithAttributes(
			attribute.String("http.request.method", r.Method), attribute.String("url.path", r.URL.Path)))
		defer span.End()
		if !span.IsRecording() {
			h.ServeHTTP(w, r.WithContext(ctx))
			return
		}
		answer := &statusWriter{ResponseWriter: w, status: http.StatusOK}
		h.ServeHTTP(answer, r.WithContext(ctx))
		span.SetAttributes(attribute.Int("http.response.status_code", answer.status))
		if answer.status >= http.StatusInternalServerError {
			span.SetStatus(otelcodes.Error, "")
		}
	})
}

// statusWriter records the status of an answer.
type statusWriter struct {
	http.ResponseWriter
	status int
}

// WriteHeader records the status and forwards it.
func (s *statusWriter) WriteHeader(status int) {
	s.status = status
	s.ResponseWriter.WriteHeader(status)
}

// Unwrap gives http.ResponseController access to other methods of the writer.
func (s *statusWriter) Unwrap() http.ResponseWriter { return s.ResponseWriter }

// calls returns a connection that traces the calls over c. Their spans have the same names as those of gRPC calls.
func (t *tracing) calls(c grpc.ClientConnInterface) grpc.ClientConnInterface {
	if t == nil {
		return c
	}
	return &tracedCalls{c, t.provider.Tracer(tracerName)}
}

type tracedCalls struct {
	grpc.ClientConnInterface
	tracer trace.Tracer
}

// begin starts the span of a gRPC call of the JSON gateway, and names the span of its HTTP request after the
// route. That is done only here, where the route is known: naming spans after arbitrary paths would give
// unboundedly many names.
func (c *tracedCalls) begin(ctx context.Context, method string) (context.Context, trace.Span) {
	if route, ok := runtime.HTTPPathPattern(ctx); ok {
		request := trace.SpanFromContext(ctx)
		request.SetName("POST " + route)
		request.SetAttributes(attribute.String("http.route", route))
	}
	method = strings.TrimPrefix(method, "/")
	return c.tracer.Start(ctx, method, trace.WithAttributes(attribute.String("rpc.system.name", "grpc"), attribute.String("rpc.method", method)))
}

// Invoke makes a unary call.
func (c *tracedCalls) Invoke(ctx context.Context, method string, request, response any, opts ...grpc.CallOption) error {
	ctx, span := c.begin(ctx, method)
	err := c.ClientConnInterface.Invoke(ctx, method, request, response, opts...)
	endCall(span, err)
	return err
}

// NewStream makes a streaming call. Its span ends with the stream.
func (c *tracedCalls) NewStream(ctx context.Context, d *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	ctx, span := c.begin(ctx, method)
	s, err := c.ClientConnInterface.NewStream(ctx, d, method, opts...)
	if err != nil {
		endCall(span, err)
		return nil, err
	}
	// The gateway cancels the context when the client disconnects, and does not read the last response then.
	context.AfterFunc(ctx, func() { endCall(span, nil) })
	return &tracedStream{s, span}, nil
}

type tracedStream struct {
	grpc.ClientStream
	span trace.Span
}

// RecvMsg receives the next response. The span ends with the last one.
func (s *tracedStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	switch {
	case errors.Is(err, io.EOF):
		endCall(s.span, nil)
	case err != nil:
		endCall(s.span, err)
	}
	return err
}

// endCall ends the span of a call. Further calls have no effect.
func endCall(span trace.Span, err error) {
	s := status.Convert(err)
	span.SetAttributes(attribute.String("rpc.response.status_code", s.Code().String()))
	switch s.Code() {
	case codes.Unknown, codes.DeadlineExceeded, codes.Unimplemented, codes.Internal, codes.Unavailable, codes.DataLoss:
		span.SetStatus(otelcodes.Error, s.Message()) // like otelgrpc, which does not count the other codes as errors of the server
	}
	span.End()
}
