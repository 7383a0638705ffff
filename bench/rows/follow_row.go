package rows

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/bench/load"
	"holdfast/bench/stats"
	"holdfast/bench/systems"
	"holdfast/bench/usage"
	"holdfast/internal/testkit/launch"
)

const (
	// followedPerSecond is the rate of writes at the source, and frontedPerSecond that of writes that clients
	// of the follower make during the cut-over.
	followedPerSecond = 5000
	frontedPerSecond  = 1000
	// sourceTurns is how often the source works alone, and how often with the follower.
	sourceTurns = 3
)

// follow measures what a migration costs: Holdfast copies an etcd with many keys, follows it, and takes
// over.
func follow(ctx context.Context, t *trial) ([]figure, error) {
	there := *t
	var err error
	if there.system, err = systems.Etcd("source"); err != nil {
		return nil, err
	}
	keys := t.scale.keys()
	source, err := there.filled(ctx, keys)
	if err != nil {
		return nil, err
	}
	defer source.Kill()
	l := load.Overwrites(100, t.scale.paced(frontedPerSecond), keys)
	l.PerSecond = frontedPerSecond
	if err := there.warm(ctx, source, l); err != nil {
		return nil, err
	}
	alone, err := putP99(ctx, source, l)
	if err != nil {
		return nil, err
	}

	here := *t
	here.system = here.system.WithFlags("--follow", source.ClientURL())
	began := time.Now()
	v, err := here.startSingle(ctx)
	if err != nil {
		return nil, err
	}
	defer v.Kill()
	if err := awaitKey(ctx, v, load.KeyOf(keys-1)); err != nil {
		return nil, fmt.Errorf("%w\n%s", err, v.LogTail())
	}
	copied := time.Since(began)
	peak, err := usage.PeakBytes(v.Pid())
	if err != nil {
		return nil, err
	}
	followed, err := putP99(ctx, source, l)
	if err != nil {
		return nil, err
	}
	lags, err := t.lags(ctx, source, v, keys)
	if err != nil {
		return nil, fmt.Errorf("%w\n%s", err, v.LogTail())
	}
	held, longest, err := t.cutOver(ctx, v, l)
	if err != nil {
		return nil, fmt.Errorf("%w\n%s", err, v.LogTail())
	}
	copying := figure{metric: "copy of 1,000,000 keys", unit: "s", value: copied.Seconds() * 1e6 / float64(keys)}
	if keys < 1e6 {
		copying.open = "with fewer keys, the start of the member takes most of the time"
	}
	return []figure{
		copying,
		{metric: "peak memory", unit: "MiB", value: float64(peak) / (1 << 20)},
		{metric: "source's put p99", unit: "ms", value: stats.Milliseconds(alone)},
		{metric: "source's put p99 against alone", unit: "x", value: float64(followed) / float64(alone)},
		{metric: "lag p50", unit: "ms", value: stats.Milliseconds(stats.Percentile(lags, 0.5))},
		{metric: "lag p99", unit: "ms", value: stats.Milliseconds(stats.Percentile(lags, 0.99))},
		{metric: "writes stopped", unit: "ms", value: stats.Milliseconds(held)},
		{metric: "longest put meanwhile", unit: "ms", value: stats.Milliseconds(longest)},
	}, v.Stop(syscall.SIGTERM)
}

// putP99 returns the median of the p99 of some turns of a load.
func putP99(ctx context.Context, v *launch.Member, l load.Load) (time.Duration, error) {
	var all []float64
	for range sourceTurns {
		o, err := l.Run(ctx, v)
		if err != nil {
			return 0, fmt.Errorf("%w\n%s", err, v.LogTail())
		}
		all = append(all, float64(stats.Percentile(o.Latencies, 0.99)))
	}
	return time.Duration(stats.Median(all)), nil
}

// lags returns how long after its request at the source each change arrives at a watcher of the follower.
func (t *trial) lags(ctx context.Context, source, follower *launch.Member, keys int) ([]time.Duration, error) {
	all := load.Everything()
	w, err := load.OpenWatchers(ctx, follower, []*pb.WatchCreateRequest{{Key: all.Key, RangeEnd: all.RangeEnd}}, 1,
		true)
	if err != nil {
		return nil, err
	}
	defer w.Close()
	if err := w.Await(0); err != nil {
		return nil, err
	}
	operations := t.scale.paced(followedPerSecond)
	_, err = load.Load{Clients: 200, Operations: operations, PerSecond: followedPerSecond,
		Do: func(ctx context.Context, kv load.API, r *rand.Rand, _ int) error {
			_, err := kv.Put(ctx, &pb.PutRequest{Key: load.KeyOf(r.IntN(keys)), Value: load.Stamp(r, true)})
			return err
		}}.Run(ctx, source)
	if err != nil {
		return nil, err
	}
	if err := w.Await(operations); err != nil {
		return nil, err
	}
	return w.Close(), nil
}

// cutOver lets a follower take over from its source while clients write. It returns how long nobody
// accepted writes, and the longest put.
func (t *trial) cutOver(ctx context.Context, v *launch.Member, l load.Load) (held, longest time.Duration, err error) {
	type result struct {
		said []byte
		err  error
	}
	var done chan result
	l.Connected = func() error {
		done = make(chan result, 1)
		go func() {
			time.Sleep(t.scale.Paced / 4) // the clients are at work
			said, err := exec.CommandContext(ctx, t.system.Binary, "follow", "cutover", "--force", "-w", "json",
				"--endpoints", v.Client).CombinedOutput()
			done <- result{said, err}
		}()
		return nil
	}
	o, err := l.Run(ctx, v)
	if done == nil {
		return 0, 0, err
	}
	r := <-done
	if err != nil {
		return 0, 0, err
	}
	var answer struct {
		HeldNanoseconds time.Duration `json:"heldNanoseconds,string"`
	}
	if r.err == nil {
		r.err = json.Unmarshal(r.said, &answer)
	}
	if r.err != nil {
		return 0, 0, fmt.Errorf("follow cutover: %w\n%s", r.err, r.said)
	}
	return answer.HeldNanoseconds, stats.Percentile(o.Latencies, 1), nil
}
