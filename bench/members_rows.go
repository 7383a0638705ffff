package main

import (
	"context"
	"fmt"
	"sync"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/bench/stats"
	"holdfast/bench/usage"
)

// membersPut measures writes by a hundred clients, through all members or only through the leader.
func membersPut(leaderOnly bool) func(context.Context, *trial) ([]figure, error) {
	return func(ctx context.Context, t *trial) ([]figure, error) {
		return t.clustered(ctx, 0, leaderOnly, puts(100, t.scale.Operations))
	}
}

// membersGet measures reads by a hundred clients through all members.
func membersGet(serializable bool) func(context.Context, *trial) ([]figure, error) {
	return func(ctx context.Context, t *trial) ([]figure, error) {
		return t.clustered(ctx, t.scale.Preload, false, gets(100, t.scale.Operations, t.scale.Preload, serializable))
	}
}

// clustered starts a cluster, fills it and measures the load. It waits for the background work
// before and after that.
func (t *trial) clustered(ctx context.Context, preload int, leaderOnly bool, l load) ([]figure, error) {
	c, err := t.filledCluster(ctx, preload)
	if err != nil {
		return nil, err
	}
	defer c.kill()
	servers := c.members
	if leaderOnly {
		servers = servers[:1]
	}
	first := l
	first.operations = int(warmUp * float64(l.operations))
	if _, err := first.run(ctx, servers...); err != nil {
		return nil, fmt.Errorf("%w\n%s", err, c.members[0].logTail())
	}
	before, err := usage.SettleAll(ctx, c.pids(), t.scale.Settle)
	if err != nil {
		return nil, err
	}
	leader := c.members[0]
	profiled := t.profiled(ctx, c.members)
	o, err := l.run(ctx, servers...)
	if err == nil {
		err = profiled()
	}
	if err != nil {
		return nil, fmt.Errorf("%w\n%s", err, leader.logTail())
	}
	if err := c.level(ctx); err != nil {
		return nil, err
	}
	after, err := usage.SettleAll(ctx, c.pids(), t.scale.Settle)
	if err != nil {
		return nil, err
	}
	if err := c.leaderFirst(ctx); err != nil {
		return nil, err
	}
	if c.members[0] != leader {
		return nil, fmt.Errorf("another member of %s has come to lead during the load: what it took of the leader cannot be told", t.system.name)
	}
	n := float64(l.operations)
	sum, led := usage.Spent(before, after), after[0]-before[0]
	return []figure{
		{metric: "cpu/op", unit: "µs", value: stats.Microseconds(sum) / n},
		{metric: "cpu/op leader", unit: "µs", value: stats.Microseconds(led) / n},
		{metric: "cpu/op follower", unit: "µs", value: stats.Microseconds(sum-led) / n / (clusterSize - 1)},
		{metric: "rate", unit: "op/s", value: n / o.wall.Seconds()},
		{metric: "latency p50", unit: "ms", value: stats.Milliseconds(stats.Percentile(o.latencies, 0.5))},
		{metric: "latency p99", unit: "ms", value: stats.Milliseconds(stats.Percentile(o.latencies, 0.99))},
	}, nil
}

// filledCluster starts a cluster and writes keys. It returns when every member has them. The first
// member is the leader.
func (t *trial) filledCluster(ctx context.Context, keys int) (*cluster, error) {
	c, err := t.startCluster(ctx)
	if err != nil {
		return nil, err
	}
	if err = c.leaderFirst(ctx); err == nil && keys > 0 {
		if _, err = fillUp(keys).run(ctx, c.members[0]); err == nil {
			err = c.level(ctx)
		}
	}
	if err != nil {
		c.kill()
		return nil, fmt.Errorf("%w\n%s", err, c.members[0].logTail())
	}
	return c, nil
}

// failover repeatedly kills the leader and measures the time until another member accepts a write.
// It also stops leaders gracefully, and measures the longest time between two accepted writes.
func failover(ctx context.Context, t *trial) ([]figure, error) {
	c, err := t.startCluster(ctx)
	if err != nil {
		return nil, err
	}
	defer c.kill()
	var killed, stopped []time.Duration
	for i := range t.scale.Kills + t.scale.Stops {
		if err := c.leaderFirst(ctx); err != nil {
			return nil, err
		}
		if err := c.level(ctx); err != nil {
			return nil, err
		}
		signal, list := syscall.SIGKILL, &killed
		if i >= t.scale.Kills {
			signal, list = syscall.SIGTERM, &stopped
		}
		took, err := c.gap(ctx, signal)
		if err != nil {
			return nil, fmt.Errorf("%w\n%s", err, c.members[1].logTail())
		}
		*list = append(*list, took)
		if _, err := c.members[0].again(ctx); err != nil {
			return nil, err
		}
	}
	return []figure{
		{metric: "kill -9, p50", unit: "ms", value: stats.Milliseconds(stats.Percentile(killed, 0.5))},
		{metric: "kill -9, longest", unit: "ms", value: stats.Milliseconds(stats.Percentile(killed, 1))},
		{metric: "graceful stop, p50", unit: "ms", value: stats.Milliseconds(stats.Percentile(stopped, 0.5))},
		{metric: "graceful stop, longest", unit: "ms", value: stats.Milliseconds(stats.Percentile(stopped, 1))},
	}, nil
}

const (
	// attemptEvery is the interval of writes through each remaining member. They do not wait for
	// earlier answers.
	attemptEvery = 10 * time.Millisecond
	// attempting is the minimal time of writes before the signal, and after the first write that
	// follows it.
	attempting = time.Second
)

// gap sends the signal to the leader, which ends it. It returns the longest time without an
// accepted write after that.
func (c *cluster) gap(ctx context.Context, signal syscall.Signal) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var mu sync.Mutex
	var taken []time.Time // times at which writes were answered
	var wait sync.WaitGroup
	defer wait.Wait()
	defer cancel()
	for i, v := range c.members[1:] {
		conn, err := v.dial()
		if err != nil {
			return 0, err
		}
		defer func() {
			cancel()
			wait.Wait()
			conn.Close()
		}()
		kv := pb.NewKVClient(conn)
		wait.Go(func() {
			ticker := time.NewTicker(attemptEvery)
			defer ticker.Stop()
			for n := 0; ; n++ {
				select {
				case <-ctx.Done():
					return
				case <-ticker.C:
				}
				wait.Go(func() {
					attempt, cancel := context.WithTimeout(ctx, 10*time.Second)
					defer cancel()
					if _, err := kv.Put(attempt, &pb.PutRequest{Key: keyOf(n*clusterSize + i), Value: noise[:valueBytes]}); err == nil {
						mu.Lock()
						taken = append(taken, time.Now())
						mu.Unlock()
					}
				})
			}
		})
	}
	pause := func() error {
		select {
		case <-ctx.Done():
			return fmt.Errorf("writes do not go on: %w", ctx.Err())
		case <-time.After(attempting):
			return nil
		}
	}
	if err := pause(); err != nil {
		return 0, err
	}
	began := time.Now()
	if err := c.members[0].stop(signal); err != nil {
		return 0, err
	}
	over := time.Now()
	for {
		if err := pause(); err != nil {
			return 0, err
		}
		mu.Lock()
		longest, last, after := time.Duration(0), began, false
		for _, at := range taken { // they are sorted, except for small differences due to the lock
			if at.After(began) {
				longest, last = max(longest, at.Sub(last)), at
				after = after || at.After(over.Add(attempting/2))
			}
		}
		mu.Unlock()
		if after {
			return longest, nil
		}
	}
}

// newMember measures how a new member joins a cluster with many keys. It replaces a follower.
func newMember(ctx context.Context, t *trial) ([]figure, error) {
	c, err := t.filledCluster(ctx, t.scale.keys())
	if err != nil {
		return nil, err
	}
	defer c.kill()
	if _, err := usage.SettleAll(ctx, c.pids(), t.scale.Settle); err != nil {
		return nil, err
	}
	leader := c.members[0]
	first, err := leader.status(ctx)
	if err != nil {
		return nil, err
	}
	resident, err := usage.ResidentBytes(leader.pid())
	if err != nil {
		return nil, err
	}
	if err := usage.ResetPeak(leader.pid()); err != nil {
		return nil, err
	}
	before, err := usage.CPUTime(leader.pid())
	if err != nil {
		return nil, err
	}
	began, err := c.replace(ctx, clusterSize-1, t)
	if err != nil {
		return nil, fmt.Errorf("%w\n%s", err, leader.logTail())
	}
	joined := c.members[clusterSize-1]
	if err := joined.reaches(ctx, first.RaftAppliedIndex); err != nil {
		return nil, err
	}
	if err := joined.has(ctx, keyOf(t.scale.keys()-1)); err != nil {
		return nil, err
	}
	took := time.Since(began)
	after, err := usage.SettleAll(ctx, []int{leader.pid(), joined.pid()}, t.scale.Settle)
	if err != nil {
		return nil, err
	}
	peak, err := usage.PeakBytes(leader.pid())
	if err != nil {
		return nil, err
	}
	return []figure{
		{metric: "time", unit: "s", value: took.Seconds()},
		{metric: "cpu leader", unit: "s", value: (after[0] - before).Seconds()},
		{metric: "cpu new member", unit: "s", value: after[1].Seconds()},
		{metric: "memory leader, peak", unit: "MiB", value: float64(peak) / (1 << 20)},
		{metric: "memory leader, growth", unit: "MiB", value: float64(peak-resident) / (1 << 20)},
	}, nil
}

// has waits until a member returns a key from its own store.
func (v *server) has(ctx context.Context, key []byte) error {
	conn, err := v.dial()
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		a, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: key, Serializable: true})
		if err == nil && len(a.Kvs) == 1 {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s does not give the key %q: %w\n%s", v.system.name, key, ctx.Err(), v.logTail())
		case <-time.After(5 * time.Millisecond):
		}
	}
}
