package rows

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/bench/load"
	"holdfast/bench/stats"
	"holdfast/bench/systems"
	"holdfast/bench/usage"
	"holdfast/bench/wire"
	"holdfast/internal/testkit/hardware"
	"holdfast/internal/testkit/launch"
)

// The delays of the rows members-put-1 and members-get-1, unless flags set them.
const (
	cloudSync      = time.Millisecond
	cloudRoundTrip = 500 * time.Microsecond
)

// cloudPuts measures the puts of one client at the leader of three members, with slow syncs and a slow network. Between the
// puts it measures one such sync and one such round trip, which no system can avoid.
func cloudPuts(ctx context.Context, t *trial) ([]figure, error) {
	t.shape.syncDelay, t.shape.roundTrip = cmp.Or(t.shape.syncDelay, cloudSync), cmp.Or(t.shape.roundTrip, cloudRoundTrip)
	t.evenDelays = true
	c, err := t.productionCluster(ctx, systems.ClusterSize)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	disk, err := newProbe(t.dir)
	if err != nil {
		return nil, err
	}
	defer disk.close()
	network, err := newPinger(t.shape.roundTrip)
	if err != nil {
		return nil, err
	}
	defer network.close()
	syncs, synced := make(chan struct{}), make(chan error, 1)
	defer close(syncs)
	go func() {
		synced <- launch.WithSlowSyncs(hardware.Latency{Min: t.shape.syncDelay}, func() error {
			for range syncs {
				synced <- disk.sync()
			}
			return nil
		})
	}()

	l := load.Puts(1, t.scale.Single)
	var latencies []time.Duration
	put := l.Do
	l.Do = func(ctx context.Context, kv load.API, r *rand.Rand, n int) error {
		began := time.Now()
		if err := put(ctx, kv, r, n); err != nil {
			return err
		}
		latencies = append(latencies, time.Since(began))
		syncs <- struct{}{} // the servers have the same filter, so it works
		return errors.Join(<-synced, network.ping())
	}
	before, err := usage.SettleAll(ctx, c.Pids(), t.scale.Settle)
	if err != nil {
		return nil, err
	}
	if _, err := l.Run(ctx, c.Members[0]); err != nil {
		return nil, fmt.Errorf("%w\n%s", err, c.Members[0].LogTail())
	}
	after, err := usage.SettleAll(ctx, c.Pids(), t.scale.Settle)
	if err != nil {
		return nil, err
	}
	latency := stats.Percentile(latencies, 0.5)
	sync := stats.Percentile(disk.took, 0.5)
	roundTrip := stats.Percentile(network.took, 0.5)
	return []figure{
		{metric: "cpu/op", unit: "µs", value: stats.Microseconds(usage.Spent(before, after)) / float64(l.Operations)},
		{metric: "latency p50", unit: "ms", value: stats.Milliseconds(latency)},
		{metric: "latency p99", unit: "ms", value: stats.Milliseconds(stats.Percentile(latencies, 0.99))},
		{metric: "one sync", unit: "ms", value: stats.Milliseconds(sync)},
		{metric: "one round trip", unit: "ms", value: stats.Milliseconds(roundTrip)},
		{metric: "beyond these", unit: "ms", value: stats.Milliseconds(max(latency-sync-roundTrip, time.Microsecond))},
	}, nil
}

// cloudGets measures the linearizable reads of one client at a follower of three members, with a slow network. After
// each it measures a serializable read and one round trip. The difference of the two reads is the wait for the leader.
func cloudGets(ctx context.Context, t *trial) ([]figure, error) {
	t.shape.roundTrip = cmp.Or(t.shape.roundTrip, cloudRoundTrip)
	t.evenDelays = true
	c, err := t.productionCluster(ctx, systems.ClusterSize)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	network, err := newPinger(t.shape.roundTrip)
	if err != nil {
		return nil, err
	}
	defer network.close()
	follower := c.Members[1]
	if _, err := load.FillUp(1).Run(ctx, follower); err != nil {
		return nil, fmt.Errorf("%w\n%s", err, follower.LogTail())
	}

	// Not the connection of a lone client: its blocking reads would delay the relays, which run in this process.
	conn, err := wire.Connect(follower, false)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	kv := pb.NewKVClient(conn)
	latencies := map[bool][]time.Duration{} // by whether the read is serializable
	for range t.scale.Single {
		for _, serializable := range []bool{false, true} {
			began := time.Now()
			if _, err := kv.Range(ctx, &pb.RangeRequest{Key: load.KeyOf(0), Serializable: serializable}); err != nil {
				return nil, fmt.Errorf("%w\n%s", err, follower.LogTail())
			}
			latencies[serializable] = append(latencies[serializable], time.Since(began))
		}
		if err := network.ping(); err != nil {
			return nil, err
		}
	}
	latency := stats.Percentile(latencies[false], 0.5)
	local := stats.Percentile(latencies[true], 0.5)
	roundTrip := stats.Percentile(network.took, 0.5)
	return []figure{
		{metric: "latency p50", unit: "ms", value: stats.Milliseconds(latency)},
		{metric: "latency p99", unit: "ms", value: stats.Milliseconds(stats.Percentile(latencies[false], 0.99))},
		{metric: "serializable p50", unit: "ms", value: stats.Milliseconds(local)},
		{metric: "one round trip", unit: "ms", value: stats.Milliseconds(roundTrip)},
		{metric: "round trips", unit: "x", value: float64(max(latency-local, time.Microsecond)) / float64(roundTrip)},
	}, nil
}
