package server

import (
	"context"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"holdfast/internal/api/callstats"
	"holdfast/internal/feature/diagnose/record"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// Requests are counted under etcd's labels, in etcd's buckets.
func TestRequestTimes(t *testing.T) {
	s, address := serve(t, newFakeNode(t), Options{})
	kv := pb.NewKVClient(dial(t, address))
	_, _ = kv.Put(timeout(t), &pb.PutRequest{Key: []byte("a")})
	_, _ = kv.Put(timeout(t), &pb.PutRequest{})
	_, _ = kv.Txn(timeout(t), &pb.TxnRequest{})
	for _, took := range []time.Duration{2 * time.Millisecond, 2*time.Millisecond + 1, time.Minute} {
		s.byName["/etcdserverpb.Auth/UserAdd"].requestTimes.observe(took, nil)
	}
	code, metrics := get(t, s, "/metrics")
	for _, want := range []string{
		`count{success="true",type="Put"} 1`,
		`count{success="false",type="Put"} 1`,
		`count{success="true",type="ReadonlyTxn"} 1`,
		`bucket{success="true",type="AuthUserAdd",le="0.002"} 1`,
		`bucket{success="true",type="AuthUserAdd",le="8.192"} 2`,
		`sum{success="true",type="AuthUserAdd"} 60.004`,
	} {
		if !strings.Contains(metrics, "etcd_server_request_duration_seconds_"+want) {
			t.Errorf("the metrics lack %s (status %d)", want, code)
		}
	}
}

// The log line of a slow call names its user.
func TestSlowCallNamesUser(t *testing.T) {
	core, logs := observer.New(zap.DebugLevel)
	w := newWorld(t, Options{Logger: zap.New(core)})
	_, _ = w.kv.Range(w.as("alice"), &pb.RangeRequest{Key: []byte("a")})
	lines := logs.FilterMessage("request stats").FilterField(zap.String("user", "alice"))
	for _, method := range []string{"/etcdserverpb.Auth/Authenticate", "/etcdserverpb.KV/Range"} {
		if lines.FilterField(zap.String("response type", method)).Len() != 1 {
			t.Error(method, logs.All())
		}
	}
}

// BenchmarkRecordPut measures what the record and the request histogram add to a put, at 100,000 puts a second.
func BenchmarkRecordPut(b *testing.B) {
	s := New(newFakeNode(b), Options{})
	m, ctx := s.byName["/etcdserverpb.KV/Put"], context.Background()
	request := command.AppendPut(nil, &command.Put{Key: []byte("/a/b/00"), Value: make([]byte, 256)})
	for i := 1; b.Loop(); i++ {
		request[7], request[8] = byte(i), byte(i>>8)
		s.stats.SampleCall(ctx, m.stats, &callstats.Call{Request: request, Bytes: 30}, time.Millisecond)
		s.stats.SampleEffect(ctx, m.name, request, &machine.Reply{AddedKeys: 1, AddedBytes: 263})
		m.requestTimes.observe(time.Millisecond, nil)
		if i%100_000 == 0 {
			s.o.Record.Calls.Tick()
		}
		if i%1_000_000 == 0 {
			end := &holdfastpb.Point{Time: time.Now().UnixMilli()}
			s.o.Record.AddPeriod(&holdfastpb.Period{Seconds: record.Interval.Seconds(), Point: end})
		}
	}
}
