package rows

import (
	"context"
	"math/rand/v2"
	"syscall"
	"time"

	"holdfast/bench/load"
	"holdfast/bench/stats"
	"holdfast/internal/testkit/launch"
)

func manyPuts(clients int) func(context.Context, *trial) ([]figure, error) {
	return func(ctx context.Context, t *trial) ([]figure, error) {
		return t.measured(ctx, 0, load.Puts(clients, t.scale.Operations))
	}
}

// secured measures the same work over TLS.
func secured(measure func(context.Context, *trial) ([]figure, error)) func(context.Context, *trial) ([]figure, error) {
	return func(ctx context.Context, t *trial) ([]figure, error) {
		with := *t
		var err error
		if with.identity, err = launch.NewTLS(t.dir); err != nil {
			return nil, err
		}
		return measure(ctx, &with)
	}
}

// pacedPutsPerSecond is the rate of put-paced.
const pacedPutsPerSecond = 10_000

// pacedPuts measures puts at a constant rate. They do not wait for earlier answers.
func pacedPuts(ctx context.Context, t *trial) ([]figure, error) {
	l := load.Overwrites(1000, t.scale.paced(pacedPutsPerSecond), t.scale.Preload)
	l.PerSecond = pacedPutsPerSecond
	return t.measured(ctx, t.scale.Preload, l)
}

// singlePuts measures the puts of a single client, and syncs a file on the same disk after each
// answer. The speed of a machine changes within milliseconds, and a sync directly after another one
// is faster than one after a pause, like that of a put.
func singlePuts(ctx context.Context, t *trial) ([]figure, error) {
	p, err := newProbe(t.dir)
	if err != nil {
		return nil, err
	}
	defer p.close()
	v, err := t.filled(ctx, 0)
	if err != nil {
		return nil, err
	}
	defer v.Kill()
	l := load.Puts(1, t.scale.Single)
	var latencies []time.Duration
	put := l.Do
	l.Do = func(ctx context.Context, kv load.API, r *rand.Rand, n int) error {
		began := time.Now()
		if err := put(ctx, kv, r, n); err != nil {
			return err
		}
		latencies = append(latencies, time.Since(began))
		return p.sync()
	}
	if err := t.warm(ctx, v, l); err != nil {
		return nil, err
	}
	latencies, p.took = latencies[:0], p.took[:0]
	c, err := t.cost(ctx, v, l)
	if err != nil {
		return nil, err
	}
	return []figure{
		{metric: "cpu/op", unit: "µs", value: c.perOperation},
		{metric: "latency p50", unit: "ms", value: stats.Milliseconds(stats.Percentile(latencies, 0.5))},
		{metric: "latency p99", unit: "ms", value: stats.Milliseconds(stats.Percentile(latencies, 0.99))},
		{metric: fdatasyncMetric, unit: "ms", value: stats.Milliseconds(stats.Percentile(p.took, 0.5))},
	}, v.Stop(syscall.SIGTERM)
}
