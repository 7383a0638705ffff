package rows

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/bench/load"
	"holdfast/bench/stats"
	"holdfast/bench/usage"
	"holdfast/internal/testkit/launch"
)

// watched opens watches on a server that has settled, and returns the memory for each.
func (t *trial) watched(
	ctx context.Context, v *launch.Member, requests []*pb.WatchCreateRequest,
) (*load.Watchers, figure, error) {
	none := figure{}
	if _, err := usage.Settle(ctx, v.Pid(), t.scale.Settle); err != nil {
		return nil, none, err
	}
	before, err := usage.ResidentBytes(v.Pid())
	if err != nil {
		return nil, none, err
	}
	w, err := load.OpenWatchers(ctx, v, requests, load.WatchersPerStream, true)
	if err != nil {
		return nil, none, err
	}
	if err := w.Await(0); err != nil {
		w.Close()
		return nil, none, err
	}
	if _, err := usage.Settle(ctx, v.Pid(), t.scale.Settle); err != nil {
		w.Close()
		return nil, none, err
	}
	after, err := usage.ResidentBytes(v.Pid())
	if err != nil {
		w.Close()
		return nil, none, err
	}
	return w, figure{metric: "memory/watcher", unit: "KiB", value: float64(after-before) / 1024 / float64(len(requests))}, nil
}

// fanned performs the load with open watches, and returns the costs of each event. If earlier is
// not 0, it first performs an earlier load. Only the delays of that load may be measured.
func (t *trial) fanned(
	ctx context.Context, v *launch.Member, requests []*pb.WatchCreateRequest, earlier, events int,
	write func(w *load.Watchers, earlier bool) error,
) ([]figure, error) {
	w, memory, err := t.watched(ctx, v, requests)
	if err != nil {
		return nil, fmt.Errorf("%w\n%s", err, v.LogTail())
	}
	defer w.Close()
	if earlier > 0 {
		if err := write(w, true); err != nil {
			return nil, fmt.Errorf("%w\n%s", err, v.LogTail())
		}
		if err := w.Await(earlier); err != nil {
			return nil, err
		}
	}
	before, err := usage.Settle(ctx, v.Pid(), t.scale.Settle)
	if err != nil {
		return nil, err
	}
	profiled := t.profiled(ctx, []*launch.Member{v})
	if err := write(w, false); err != nil {
		return nil, fmt.Errorf("%w\n%s", err, v.LogTail())
	}
	if err := w.Await(earlier + events); err != nil {
		return nil, err
	}
	if err := profiled(); err != nil {
		return nil, err
	}
	after, err := usage.Settle(ctx, v.Pid(), t.scale.Settle)
	if err != nil {
		return nil, err
	}
	delays := w.Close()
	return []figure{
		{metric: "cpu/event", unit: "µs", value: stats.Microseconds(after-before) / float64(events)},
		memory,
		{metric: "delay p50", unit: "ms", value: stats.Milliseconds(stats.Percentile(delays, 0.5))},
		{metric: "delay p99", unit: "ms", value: stats.Milliseconds(stats.Percentile(delays, 0.99))},
	}, v.Stop(syscall.SIGTERM)
}

// watchOneKey measures many watchers of one key. Each put waits until all of them have received the
// previous one.
func watchOneKey(ctx context.Context, t *trial) ([]figure, error) {
	v, err := t.filled(ctx, 0)
	if err != nil {
		return nil, err
	}
	defer v.Kill()
	requests := make([]*pb.WatchCreateRequest, t.scale.Watchers)
	for i := range requests {
		requests[i] = &pb.WatchCreateRequest{Key: load.KeyOf(0)}
	}
	return t.fanned(ctx, v, requests, 0, t.scale.Watchers*t.scale.Fans, func(w *load.Watchers, _ bool) error {
		n := 0
		one := load.Load{Clients: 1, Operations: t.scale.Fans,
			Do: func(ctx context.Context, kv load.API, r *rand.Rand, _ int) error {
				if _, err := kv.Put(ctx, &pb.PutRequest{Key: load.KeyOf(0), Value: load.Stamp(r, true)}); err != nil {
					return err
				}
				n++
				return w.Await(n * t.scale.Watchers)
			}}
		_, err := one.Run(ctx, v)
		return err
	})
}

// ownPutsPerSecond is the rate of the puts for which delays are measured. Both systems can easily
// handle it, so the delays are comparable.
const ownPutsPerSecond = 2000

// watchOwnKeys measures many watchers with their own keys, so each put has one event. It first
// measures delays at a constant rate, and then the CPU time, including that of the puts, at the
// maximal rate.
func watchOwnKeys(ctx context.Context, t *trial) ([]figure, error) {
	v, err := t.filled(ctx, 0)
	if err != nil {
		return nil, err
	}
	defer v.Kill()
	requests := make([]*pb.WatchCreateRequest, t.scale.Own)
	for i := range requests {
		requests[i] = &pb.WatchCreateRequest{Key: load.KeyOf(i)}
	}
	paced := t.scale.Operations / 10
	return t.fanned(ctx, v, requests, paced, t.scale.Operations, func(_ *load.Watchers, earlier bool) error {
		began, number := time.Now(), t.scale.Operations
		if earlier {
			number = paced
		}
		many := load.Load{Clients: 100, Operations: number,
			Do: func(ctx context.Context, kv load.API, r *rand.Rand, n int) error {
				if early := time.Duration(n)*time.Second/ownPutsPerSecond - time.Since(began); earlier && early > 0 {
					time.Sleep(early)
				}
				_, err := kv.Put(ctx, &pb.PutRequest{Key: load.KeyOf(n % t.scale.Own), Value: load.Stamp(r, earlier)})
				return err
			}}
		_, err := many.Run(ctx, v)
		return err
	})
}

// catchUp measures a few watchers that read the whole history, each with its own stream, while one
// client writes.
func catchUp(ctx context.Context, t *trial) ([]figure, error) {
	v, err := t.filled(ctx, t.scale.Behind)
	if err != nil {
		return nil, err
	}
	defer v.Kill()
	before, err := usage.Settle(ctx, v.Pid(), t.scale.Settle)
	if err != nil {
		return nil, err
	}
	requests := make([]*pb.WatchCreateRequest, t.scale.Laggards)
	for i := range requests {
		requests[i] = &pb.WatchCreateRequest{Key: []byte("/bench/"), RangeEnd: []byte("/bench0"), StartRevision: 1}
	}
	writing, stop := context.WithCancel(ctx)
	defer stop()
	var written load.Outcome
	var failure error
	var wait sync.WaitGroup
	// Wait for the first put before the watchers start, because they may finish before the second
	// one.
	atWork := make(chan struct{})
	wait.Go(func() {
		var once sync.Once
		begun := func() { once.Do(func() { close(atWork) }) }
		defer begun()
		one := load.Load{Clients: 1, Operations: load.Endless,
			Do: func(ctx context.Context, kv load.API, r *rand.Rand, n int) error {
				_, err := kv.Put(ctx, &pb.PutRequest{Key: load.KeyOf(n % t.scale.Behind), Value: load.Value(r)})
				begun()
				return err
			}}
		written, failure = one.Run(writing, v)
	})
	defer wait.Wait()
	defer stop()
	<-atWork
	began := time.Now()
	w, err := load.OpenWatchers(ctx, v, requests, 1, false)
	if err != nil {
		return nil, err
	}
	defer w.Close()
	err = w.Await(t.scale.Laggards * t.scale.Behind)
	took := time.Since(began)
	stop()
	wait.Wait()
	if err != nil {
		return nil, fmt.Errorf("%w\n%s", err, v.LogTail())
	}
	if len(written.Latencies) == 0 {
		return nil, fmt.Errorf("nothing was put beside the watchers: %w", failure)
	}
	after, err := usage.Settle(ctx, v.Pid(), t.scale.Settle)
	if err != nil {
		return nil, err
	}
	events := float64(w.Events.Load())
	return []figure{
		{metric: "cpu/event", unit: "µs", value: stats.Microseconds(after-before) / events},
		{metric: "until caught up", unit: "s", value: took.Seconds()},
		{metric: "put p99 meanwhile", unit: "ms", value: stats.Milliseconds(stats.Percentile(written.Latencies, 0.99))},
	}, v.Stop(syscall.SIGTERM)
}

// reconnect measures many watchers with their own keys that reconnect at the same time after they
// have missed many events. Each is live when it has received them.
func reconnect(ctx context.Context, t *trial) ([]figure, error) {
	v, err := t.filled(ctx, 0)
	if err != nil {
		return nil, err
	}
	defer v.Kill()
	// An empty store has revision 1, so the first put has revision 2.
	const first = 2
	missed := load.Load{Clients: 200, Operations: t.scale.Behind,
		Do: func(ctx context.Context, kv load.API, r *rand.Rand, n int) error {
			_, err := kv.Put(ctx, &pb.PutRequest{Key: load.KeyOf(n % t.scale.Own), Value: load.Value(r)})
			return err
		}}
	if _, err := missed.Run(ctx, v); err != nil {
		return nil, fmt.Errorf("%w\n%s", err, v.LogTail())
	}
	before, err := usage.Settle(ctx, v.Pid(), t.scale.Settle)
	if err != nil {
		return nil, err
	}
	requests := make([]*pb.WatchCreateRequest, t.scale.Own)
	for i := range requests {
		requests[i] = &pb.WatchCreateRequest{Key: load.KeyOf(i), StartRevision: first}
	}
	began := time.Now()
	w, err := load.OpenWatchers(ctx, v, requests, load.WatchersPerStream, false)
	if err != nil {
		return nil, err
	}
	defer w.Close()
	if err := w.Await(t.scale.Behind); err != nil {
		return nil, fmt.Errorf("%w\n%s", err, v.LogTail())
	}
	took := time.Since(began)
	after, err := usage.Settle(ctx, v.Pid(), t.scale.Settle)
	if err != nil {
		return nil, err
	}
	return []figure{
		{metric: "until all are live", unit: "s", value: took.Seconds()},
		{metric: "cpu", unit: "s", value: (after - before).Seconds()},
	}, v.Stop(syscall.SIGTERM)
}
