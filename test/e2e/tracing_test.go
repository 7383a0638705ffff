package e2e

import (
	"context"
	"encoding/hex"
	"maps"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	trace "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"holdfast/internal/testkit/membertest"
	"holdfast/internal/testkit/servertest"
)

// spans is a collector that stores the spans and the attributes of their source.
type spans struct {
	collector.UnimplementedTraceServiceServer
	mu    sync.Mutex
	all   []*trace.Span
	names map[string]int
	from  map[string]string
}

func (s *spans) Export(_ context.Context, r *collector.ExportTraceServiceRequest) (*collector.ExportTraceServiceResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, resource := range r.ResourceSpans {
		for _, a := range resource.Resource.Attributes {
			s.from[a.Key] = a.Value.GetStringValue()
		}
		for _, scope := range resource.ScopeSpans {
			s.all = append(s.all, scope.Spans...)
			for _, span := range scope.Spans {
				s.names[span.Name]++
			}
		}
	}
	return &collector.ExportTraceServiceResponse{}, nil
}

// collectSpans starts a collector.
func collectSpans(t *testing.T) (s *spans, address string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s = &spans{names: map[string]int{}, from: map[string]string{}}
	server := grpc.NewServer()
	collector.RegisterTraceServiceServer(server, s)
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	return s, l.Addr().String()
}

// TestTracing checks which calls are traced. With a rate of a million, these are all calls, and
// with a rate of 0 only those that belong to a sampled trace. Without the flag, there are no spans.
// An unreachable collector must not affect calls.
func TestTracing(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name       string
		on, away   bool
		rate, want int
	}{{"all", true, false, 1_000_000, 3}, {"those of traces", true, false, 0, 1}, {"off", false, false, 1_000_000, 0}, {"away", true, true, 1_000_000, 0}} {
		t.Run(c.name, func(t *testing.T) {
			s, address := collectSpans(t)
			settings := settings()
			settings.EnableDistributedTracing, settings.TracingSamplingRate = c.on, int64(c.rate)
			settings.TracingAddress, settings.TracingServiceName, settings.TracingInstanceID = address, "store", "first"
			if c.away {
				settings.TracingAddress = servertest.FreeAddress(t)
			}
			m := membertest.StartOnDisk(t, settings)
			kv := client(t, m.ClientEndpoints()[0])
			traced := metadata.AppendToOutgoingContext(within(t), "traceparent", "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01")
			for _, ctx := range []context.Context{within(t), traced, within(t)} {
				if _, err := kv.Put(ctx, "a", "b"); err != nil {
					t.Fatal(err)
				}
			}
			if err := m.Close(); err != nil { // it sends the pending spans
				t.Fatal(err)
			}
			s.mu.Lock()
			defer s.mu.Unlock()
			if n := s.names["etcdserverpb.KV/Put"]; n != c.want {
				t.Errorf("%d spans of puts: %v", n, s.names)
			}
			if c.want > 0 && (s.from["service.name"] != "store" || s.from["service.instance.id"] != "first") {
				t.Errorf("spans are from %v", s.from)
			}
		})
	}
}

// TestGatewayTracing checks that a request to the JSON gateway has a span in the trace that its
// headers name, and that its calls have child spans. It includes a failed call, a watch whose
// client has disconnected, and an unknown path, which must not appear in a span's name.
func TestGatewayTracing(t *testing.T) {
	t.Parallel()
	s, address := collectSpans(t)
	settings := settings()
	settings.EnableDistributedTracing, settings.TracingAddress = true, address
	m := membertest.StartOnDisk(t, settings)
	const traced = "4bf92f3577b34da6a3ce929d0e0e4736"
	headers := []string{"traceparent", "00-" + traced + "-00f067aa0ba902b7-01"}
	at0 := m.ClientEndpoints()[0]
	post(t, at0+"/v3/kv/put", `{"key":"`+b64("k")+`"}`) // without a trace
	post(t, at0+"/v3beta/kv/put", `{"key":"`+b64("k")+`"}`, headers...)
	post(t, at0+"/v3/kv/range", `{"key":"`+b64("k")+`","revision":"99"}`, headers...)
	post(t, at0+"/v3/nothing", `{}`, headers...)
	ctx, leave := context.WithCancel(within(t))
	defer leave()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, at0+"/v3/watch", strings.NewReader(`{"create_request":{"key":"`+b64("k")+`"}}`))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set(headers[0], headers[1])
	watch, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	leave()
	_ = watch.Body.Close()
	if err := m.Close(); err != nil { // it waits for the requests to end, and sends the pending spans
		t.Fatal(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	names := map[string]string{}
	for _, span := range s.all {
		names[string(span.SpanId)] = span.Name
	}
	got := map[string]int{}
	for _, span := range s.all {
		if hex.EncodeToString(span.TraceId) != traced {
			t.Errorf("%s is in another trace", span.Name)
		}
		got[names[string(span.ParentSpanId)]+" > "+span.Name]++
	}
	want := map[string]int{
		" > POST /v3/kv/put": 1, "POST /v3/kv/put > etcdserverpb.KV/Put": 1,
		" > POST /v3/kv/range": 1, "POST /v3/kv/range > etcdserverpb.KV/Range": 1,
		" > POST /v3/watch": 1, "POST /v3/watch > etcdserverpb.Watch/Watch": 1,
		" > HTTP": 1,
	}
	if !maps.Equal(got, want) {
		t.Errorf("spans %v, want %v", got, want)
	}
}
