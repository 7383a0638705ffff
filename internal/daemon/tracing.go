package daemon

import (
	"context"
	"fmt"
	"time"

	"go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/resource"
	"go.opentelemetry.io/otel/sdk/trace"
	"google.golang.org/grpc/stats"
)

// tracing sends spans of calls to a collector. A nil *tracing does nothing.
type tracing struct{ provider *trace.TracerProvider }

// propagators reads the trace that a request belongs to from its headers.
var propagators = propagation.NewCompositeTextMapPropagator(propagation.TraceContext{}, propagation.Baggage{})

// tracerName is the name of the instrumentation in spans.
const tracerName = "holdfast"

// traceFlushTimeout is the time limit for sending the pending spans when the member stops.
const traceFlushTimeout = 200 * time.Millisecond

// newTracing returns the configured tracing, or nil if it is disabled. It connects in the
// background. While the collector is unreachable, spans are lost, but calls are not affected.
func newTracing(c *Config) (*tracing, error) {
	if !c.EnableDistributedTracing {
		return nil, nil
	}
	exporter, err := otlptracegrpc.New(context.Background(), otlptracegrpc.WithInsecure(), otlptracegrpc.WithEndpoint(c.TracingAddress))
	if err != nil {
		return nil, fmt.Errorf("send traces to --distributed-tracing-address %s: %w", c.TracingAddress, err)
	}
	about := []attribute.KeyValue{attribute.String("service.name", c.TracingServiceName)}
	if c.TracingInstanceID != "" {
		about = append(about, attribute.String("service.instance.id", c.TracingInstanceID))
	}
	sampler := trace.TraceIDRatioBased(float64(c.TracingSamplingRate) / 1_000_000)
	return &tracing{trace.NewTracerProvider(
		trace.WithBatcher(exporter),
		trace.WithResource(resource.NewSchemaless(about...)),
		trace.WithSampler(trace.ParentBased(sampler)),
	)}, nil
}

// handler returns the handler with which a gRPC server traces its calls.
func (t *tracing) handler() stats.Handler {
	if t == nil {
		return nil
	}
	return otelgrpc.NewServerHandler(
		otelgrpc.WithTracerProvider(t.provider),
		otelgrpc.WithPropagators(propagators),
	)
}

// close sends the pending spans.
func (t *tracing) close() {
	if t == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), traceFlushTimeout)
	defer cancel()
	_ = t.provider.Shutdown(ctx) // lost spans do no harm
}
