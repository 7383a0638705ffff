package source

import (
	"context"
	"errors"
	"maps"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/testkit/servertest"
)

// memorySink is a Sink without keys.
type memorySink struct {
	latest, compacted ident.Revision
	ttls              map[ident.LeaseID]int64
}

func (s *memorySink) Revision() (latest, compacted ident.Revision) { return s.latest, s.compacted }

func (s *memorySink) Leases() map[ident.LeaseID]int64 { return maps.Clone(s.ttls) }

func (s *memorySink) Change(_ context.Context, change command.SourceMetadata) error {
	for _, id := range change.Ended {
		delete(s.ttls, id)
	}
	for _, g := range change.Leases {
		s.ttls[g.ID] = g.TTL
	}
	s.compacted = max(s.compacted, change.Compacted)
	return nil
}

// TestPoller: a sink gets new leases and changed TTLs at once. A lease ends and a compaction is made there only when the
// sink has the revisions before that (W4).
func TestPoller(t *testing.T) {
	t.Parallel()
	r, ctx := connect(t, servertest.StartEtcd(t).Endpoint()), servertest.Within(t)
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for range 3 {
		must(pb.NewKVClient(r.Conn).Put(ctx, &pb.PutRequest{Key: []byte("k")}))
	}
	must(pb.NewKVClient(r.Conn).Compact(ctx, &pb.CompactionRequest{Revision: 4}))
	for id, ttl := range map[int64]int64{1: 700, 2: 800} {
		must(pb.NewLeaseClient(r.Conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: id, TTL: ttl}))
	}
	sink := &memorySink{ttls: map[ident.LeaseID]int64{2: 60, 3: 900}}
	p := &Poller{Sink: sink}
	for _, want := range []memorySink{
		{3, 3, map[ident.LeaseID]int64{1: 700, 2: 800, 3: 900}},
		{4, 4, map[ident.LeaseID]int64{1: 700, 2: 800}},
	} {
		sink.latest = want.latest
		must(nil, errors.Join(p.SyncLeases(ctx, r, RechecksPerPoll), p.SyncCompaction(ctx, r)))
		if sink.compacted != want.compacted || !maps.Equal(sink.ttls, want.ttls) {
			t.Errorf("the sink is %v, want %v", *sink, want)
		}
		must(pb.NewKVClient(r.Conn).Put(ctx, &pb.PutRequest{Key: []byte("k")})) // so the sink never catches up
	}
}
