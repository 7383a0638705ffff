package main

import (
	"context"
	"fmt"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/bench/stats"
	"holdfast/bench/usage"
)

// compact compacts at the current revision and returns it.
func (v *server) compact(ctx context.Context) (int64, error) {
	head, err := v.revision(ctx)
	if err != nil {
		return 0, err
	}
	return head, v.compactAt(ctx, head, false)
}

func (v *server) compactAt(ctx context.Context, revision int64, physical bool) error {
	conn, err := v.dial()
	if err != nil {
		return err
	}
	defer conn.Close()
	if _, err := pb.NewKVClient(conn).Compact(ctx, &pb.CompactionRequest{Revision: revision, Physical: physical}); err != nil {
		return fmt.Errorf("compact at %d: %w\n%s", revision, err, v.logTail())
	}
	return nil
}

// steadyPutsPerSecond is the rate of puts during a compaction. Both systems can easily handle it.
const steadyPutsPerSecond = 2000

// compaction compacts many revisions during puts at a constant rate, and compares the latencies of
// the puts with those before.
func compaction(ctx context.Context, t *trial) ([]figure, error) {
	revisions := t.scale.keys()
	keys := max(1, revisions/10)
	v, err := t.filled(ctx, keys)
	if err != nil {
		return nil, err
	}
	defer v.stop(syscall.SIGKILL)
	if _, err := overwrites(200, revisions, keys).run(ctx, v); err != nil {
		return nil, fmt.Errorf("%w\n%s", err, v.logTail())
	}
	head, err := v.revision(ctx)
	if err != nil {
		return nil, err
	}
	if _, err := usage.Settle(ctx, v.pid(), t.scale.Settle); err != nil {
		return nil, err
	}
	steady := overwrites(200, t.scale.paced(steadyPutsPerSecond), keys)
	steady.perSecond = steadyPutsPerSecond
	before, err := steady.run(ctx, v)
	if err != nil {
		return nil, err
	}
	// Only compare puts that were due before the end of the compaction, or within the first second
	// if it was shorter.
	written := v.beside(ctx, steady)
	began := time.Now()
	if err := v.compactAt(ctx, head, true); err != nil {
		return nil, err
	}
	took := time.Since(began)
	select {
	case <-time.After(time.Second - took):
	case <-ctx.Done():
	}
	meanwhile, err := written()
	if err != nil {
		return nil, fmt.Errorf("%w\n%s", err, v.logTail())
	}
	calm, busy := stats.Percentile(before.latencies, 0.99), stats.Percentile(meanwhile.latencies, 0.99)
	return []figure{
		{metric: "compaction", unit: "s", value: took.Seconds()},
		{metric: "put p99 before", unit: "ms", value: stats.Milliseconds(calm)},
		{metric: "put p99 meanwhile", unit: "ms", value: stats.Milliseconds(busy)},
		{metric: "longest put meanwhile", unit: "ms",
			value: stats.Milliseconds(stats.Percentile(meanwhile.latencies, 1))},
		{metric: "p99 against before", unit: "x", value: float64(busy) / float64(calm)},
	}, v.stop(syscall.SIGTERM)
}
