package rows

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/bench/chart"
	"holdfast/bench/load"
	"holdfast/bench/stats"
	"holdfast/bench/systems"
	"holdfast/bench/usage"
	"holdfast/internal/testkit/hardware"
)

const (
	// timelineRate is the number of writes a second.
	timelineRate = 1000
	// A write without an answer is sent again after patience, as a client with a short timeout does. Otherwise one that
	// etcd has lost with its leader would wait for seven seconds. The wait doubles each time, because the copies
	// would overload etcd for good.
	patience = 250 * time.Millisecond
)

// latencyOverTime writes at a constant rate through the followers of three members, through a compaction and a failover.
// The history is compacted after a third of the time, and the leader is killed after two thirds.
func latencyOverTime(ctx context.Context, t *trial) ([]figure, error) {
	c, err := t.productionCluster(ctx, systems.ClusterSize)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	leader, keys := c.Members[0], t.scale.Preload
	for range 20 { // the history that the compaction removes
		if _, err := load.FillUp(keys).Run(ctx, leader); err != nil {
			return nil, fmt.Errorf("%w\n%s", err, leader.LogTail())
		}
	}
	old, err := currentRevision(ctx, leader)
	if err != nil {
		return nil, err
	}
	if _, err := usage.SettleAll(ctx, c.Pids(), t.scale.Settle); err != nil {
		return nil, err
	}
	var followers []pb.KVClient
	for _, v := range c.Members[1:] {
		conn, err := v.Dial()
		if err != nil {
			return nil, err
		}
		defer conn.Close()
		followers = append(followers, pb.NewKVClient(conn))
		// This read connects.
		if _, err := followers[len(followers)-1].Range(ctx, &pb.RangeRequest{Key: load.KeyOf(0)}); err != nil {
			return nil, err
		}
	}

	writes := load.Schedule{PerSecond: timelineRate}
	count := writes.Before(t.scale.Timeline)
	latencies := make([]time.Duration, count)
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var running sync.WaitGroup
	compacted := make(chan struct{})
	began := time.Now()
	for n := 0; n < count && ctx.Err() == nil; n++ {
		due := began.Add(writes.Due(n))
		hardware.SleepUntil(due)
		running.Go(func() {
			if err := putPatiently(ctx, followers[n%len(followers)], load.KeyOf(n%keys)); err != nil {
				fail(err)
			}
			latencies[n] = time.Since(due)
		})
		switch n {
		case count / 3:
			running.Go(func() {
				defer close(compacted)
				if _, err := followers[0].Compact(ctx, &pb.CompactionRequest{Revision: old}); err != nil {
					fail(fmt.Errorf("compact: %w", err))
				}
			})
		case 2 * count / 3:
			running.Go(func() {
				<-compacted // the request would be lost with the leader
				_ = leader.Stop(syscall.SIGKILL)
			})
		}
	}
	if running.Wait(); ctx.Err() != nil {
		return nil, fmt.Errorf("%w\n%s", context.Cause(ctx), c.Members[1].LogTail())
	}
	t.record(chart.Timeline{Noun: "write", Load: fmt.Sprintf("%d writes a second", timelineRate),
		Length: t.scale.Timeline,
		Events: []chart.Event{
			{At: t.scale.Timeline / 3, Name: "compaction"},
			{At: 2 * t.scale.Timeline / 3, Name: "leader killed"},
		}}, latencies)
	var figures []figure
	// The writes of the last moments before the kill are still under way when it comes.
	bounds := []int{0, count / 3, 2*count/3 - count/chart.TimelineSteps, count}
	for i, third := range []string{"before", "after the compaction", "after the kill"} {
		figures = append(figures,
			figure{metric: "longest " + third, unit: "ms",
				value: stats.Milliseconds(stats.Percentile(latencies[bounds[i]:bounds[i+1]], 1))})
	}
	return figures, nil
}

// putPatiently writes a key. It sends the write again while there is no answer, and returns with the first success.
func putPatiently(ctx context.Context, kv pb.KVClient, key []byte) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	done := make(chan struct{})
	succeed := sync.OnceFunc(func() { close(done) })
	for wait := patience; ; wait *= 2 {
		go func() {
			if _, err := kv.Put(ctx, &pb.PutRequest{Key: key, Value: load.Noise[:load.ValueBytes]}); err == nil {
				succeed()
			}
		}()
		select {
		case <-done:
			return nil
		case <-ctx.Done():
			return fmt.Errorf("a write does not succeed: %w", ctx.Err())
		case <-time.After(wait):
		}
	}
}

// record keeps a timeline for the chart. The latencies are those of requests at a constant rate. A repeat of the row
// replaces it.
func (t *trial) record(line chart.Timeline, latencies []time.Duration) {
	line.Row, line.System = t.row, t.system.Name
	for n, latency := range latencies {
		step := &line.Longest[n*chart.TimelineSteps/len(latencies)]
		*step = max(*step, latency)
	}
	*t.timelines = append(slices.DeleteFunc(*t.timelines,
		func(old chart.Timeline) bool { return old.Row == line.Row && old.System == line.System }), line)
}
