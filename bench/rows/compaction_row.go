package rows

import (
	"context"
	"fmt"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/bench/load"
	"holdfast/bench/stats"
	"holdfast/bench/usage"
	"holdfast/internal/testkit/launch"
)

// compact compacts at the current revision and returns it.
func compact(ctx context.Context, v *launch.Member) (int64, error) {
	head, err := currentRevision(ctx, v)
	if err != nil {
		return 0, err
	}
	return head, compactAt(ctx, v, head, false)
}

func compactAt(ctx context.Context, v *launch.Member, revision int64, physical bool) error {
	conn, err := v.Dial()
	if err != nil {
		return err
	}
	defer conn.Close()
	if _, err := pb.NewKVClient(conn).Compact(ctx, &pb.CompactionRequest{Revision: revision, Physical: physical}); err != nil {
		return fmt.Errorf("compact at %d: %w\n%s", revision, err, v.LogTail())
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
	defer v.Kill()
	if _, err := load.Overwrites(200, revisions, keys).Run(ctx, v); err != nil {
		return nil, fmt.Errorf("%w\n%s", err, v.LogTail())
	}
	head, err := currentRevision(ctx, v)
	if err != nil {
		return nil, err
	}
	if _, err := usage.Settle(ctx, v.Pid(), t.scale.Settle); err != nil {
		return nil, err
	}
	steady := load.Overwrites(200, t.scale.paced(steadyPutsPerSecond), keys)
	steady.PerSecond = steadyPutsPerSecond
	before, err := steady.Run(ctx, v)
	if err != nil {
		return nil, err
	}
	// Only compare puts that were due before the end of the compaction, or within the first second
	// if it was shorter.
	written := load.RunBeside(ctx, v, steady)
	began := time.Now()
	if err := compactAt(ctx, v, head, true); err != nil {
		return nil, err
	}
	took := time.Since(began)
	select {
	case <-time.After(time.Second - took):
	case <-ctx.Done():
	}
	meanwhile, err := written()
	if err != nil {
		return nil, fmt.Errorf("%w\n%s", err, v.LogTail())
	}
	calm, busy := stats.Percentile(before.Latencies, 0.99), stats.Percentile(meanwhile.Latencies, 0.99)
	return []figure{
		{metric: "compaction", unit: "s", value: took.Seconds()},
		{metric: "put p99 before", unit: "ms", value: stats.Milliseconds(calm)},
		{metric: "put p99 meanwhile", unit: "ms", value: stats.Milliseconds(busy)},
		{metric: "longest put meanwhile", unit: "ms",
			value: stats.Milliseconds(stats.Percentile(meanwhile.Latencies, 1))},
		{metric: "p99 against before", unit: "x", value: float64(busy) / float64(calm)},
	}, v.Stop(syscall.SIGTERM)
}
