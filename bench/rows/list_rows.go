package rows

import (
	"context"
	"fmt"
	"math/rand/v2"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/bench/load"
	"holdfast/bench/stats"
	"holdfast/bench/usage"
	"holdfast/internal/testkit/launch"
)

// The numbers of concurrent lists for which memory is measured.
const (
	someLists = 50
	manyLists = 200
)

// list measures lists of all keys in one answer: first the memory for many concurrent ones, and
// then the CPU time of a few.
func list(ctx context.Context, t *trial) ([]figure, error) {
	v, err := t.filled(ctx, t.scale.List)
	if err != nil {
		return nil, err
	}
	defer v.Kill()
	// Fill the caches before the first measurement.
	if _, err := load.Lists(4, 8, t.scale.List).Run(ctx, v); err != nil {
		return nil, fmt.Errorf("%w\n%s", err, v.LogTail())
	}
	if _, err := usage.Settle(ctx, v.Pid(), t.scale.Settle); err != nil {
		return nil, err
	}
	before, err := usage.ResidentBytes(v.Pid())
	if err != nil {
		return nil, err
	}
	var growth [2]float64
	for i, clients := range []int{someLists, manyLists} {
		if err := usage.ResetPeak(v.Pid()); err != nil {
			return nil, err
		}
		if _, err := load.Lists(clients, clients, t.scale.List).Run(ctx, v); err != nil {
			return nil, fmt.Errorf("%w\n%s", err, v.LogTail())
		}
		peak, err := usage.PeakBytes(v.Pid())
		if err != nil {
			return nil, err
		}
		growth[i] = float64(peak-before) / (1 << 20)
	}
	if _, err := usage.Settle(ctx, v.Pid(), t.scale.Settle); err != nil {
		return nil, err
	}
	c, err := t.cost(ctx, v, load.Lists(4, t.scale.Lists, t.scale.List))
	if err != nil {
		return nil, err
	}
	return []figure{
		{metric: "cpu/list", unit: "µs", value: c.perOperation},
		{metric: "rate", unit: "op/s", value: c.rate()},
		{metric: "latency p50", unit: "ms", value: stats.Milliseconds(stats.Percentile(c.Latencies, 0.5))},
		{metric: fmt.Sprintf("memory/list, %d at once", someLists), unit: "MiB", value: growth[0] / someLists},
		{metric: fmt.Sprintf("memory, %d at once", manyLists), unit: "MiB", value: growth[1]},
	}, v.Stop(syscall.SIGTERM)
}

// countTimes is the number of measurements in the row count.
const countTimes = 7

// count measures the time to count all keys, and to read the first page of them. It uses a new
// currentRevision each time, so that the server cannot use an earlier result.
func count(ctx context.Context, t *trial) ([]figure, error) {
	keys := t.scale.keys()
	v, err := t.filled(ctx, keys)
	if err != nil {
		return nil, err
	}
	defer v.Kill()
	if _, err := usage.Settle(ctx, v.Pid(), t.scale.Settle); err != nil {
		return nil, err
	}
	counted, first := load.Everything(), load.Everything()
	counted.CountOnly = true
	first.Limit = pageKeys
	var took [2][]time.Duration
	asked := load.Load{Clients: 1, Operations: countTimes,
		Do: func(ctx context.Context, kv load.API, r *rand.Rand, n int) error {
			for i, request := range []*pb.RangeRequest{counted, first} {
				if _, err := kv.Put(ctx,
					&pb.PutRequest{Key: load.KeyOf(r.IntN(keys)), Value: load.Value(r)}); err != nil {
					return err
				}
				began := time.Now()
				a, err := kv.Conn.List(ctx, request)
				if err != nil {
					return err
				}
				took[i] = append(took[i], time.Since(began))
				if a.Count != keys || a.Keys != int(request.Limit) && keys > pageKeys {
					return fmt.Errorf("an answer has %d of %d keys, and there are %d", a.Keys, a.Count, keys)
				}
			}
			return nil
		}}
	c, err := t.cost(ctx, v, asked)
	if err != nil {
		return nil, err
	}
	return []figure{
		{metric: "count_only", unit: "ms", value: stats.Milliseconds(stats.Percentile(took[0], 0.5))},
		{metric: "first page", unit: "ms", value: stats.Milliseconds(stats.Percentile(took[1], 0.5))},
		{metric: "cpu/answer", unit: "µs", value: c.perOperation / 2},
	}, v.Stop(syscall.SIGTERM)
}

// pageKeys is the page size of Kubernetes.
const pageKeys = 500

// pages reads all keys in pages at one revision, as Kubernetes does, and checks the count of each
// page.
func pages(ctx context.Context, t *trial) ([]figure, error) {
	keys := t.scale.keys()
	v, err := t.filled(ctx, keys)
	if err != nil {
		return nil, err
	}
	defer v.Kill()
	if _, err := usage.Settle(ctx, v.Pid(), t.scale.Settle); err != nil {
		return nil, err
	}
	head, err := currentRevision(ctx, v)
	if err != nil {
		return nil, err
	}
	c, err := t.cost(ctx, v, load.Load{Clients: 1, Operations: 1,
		Do: func(ctx context.Context, kv load.API, _ *rand.Rand, _ int) error {
			request := load.Everything()
			request.Limit, request.Revision = pageKeys, head
			for left := keys; left > 0; left -= pageKeys {
				a, err := kv.Conn.List(ctx, request)
				if err != nil {
					return err
				}
				if a.Count != left || a.Keys != min(left, pageKeys) || a.More != (left > pageKeys) {
					return fmt.Errorf("%d keys before the end a page has %d keys, says that there are %d, and more: %v",
						left, a.Keys, a.Count, a.More)
				}
				request.Key = append(a.Last, 0)
			}
			return nil
		}})
	if err != nil {
		return nil, err
	}
	return []figure{
		{metric: "all pages", unit: "s", value: c.Wall.Seconds()},
		{metric: "cpu", unit: "s", value: c.perOperation / 1e6},
	}, v.Stop(syscall.SIGTERM)
}

// currentRevision returns the current revision.
func currentRevision(ctx context.Context, v *launch.Member) (int64, error) {
	s, err := v.Status(ctx)
	if err != nil {
		return 0, err
	}
	return s.Header.Revision, nil
}

// keyVersions is the number of versions of each key before the compaction.
const keyVersions = 20

// versions measures lists of keys with one version, with many versions, and after a compaction.
func versions(ctx context.Context, t *trial) ([]figure, error) {
	v, err := t.filled(ctx, t.scale.List)
	if err != nil {
		return nil, err
	}
	defer v.Kill()
	l := load.Lists(4, t.scale.Lists, t.scale.List)
	if _, err := usage.Settle(ctx, v.Pid(), t.scale.Settle); err != nil {
		return nil, err
	}
	fresh, err := t.cost(ctx, v, l)
	if err != nil {
		return nil, err
	}
	for range keyVersions - 1 {
		if _, err := load.FillUp(t.scale.List).Run(ctx, v); err != nil {
			return nil, fmt.Errorf("%w\n%s", err, v.LogTail())
		}
	}
	if _, err := usage.Settle(ctx, v.Pid(), t.scale.Settle); err != nil {
		return nil, err
	}
	old, err := t.cost(ctx, v, l)
	if err != nil {
		return nil, err
	}
	if _, err := compact(ctx, v); err != nil {
		return nil, err
	}
	after, err := t.cost(ctx, v, l)
	if err != nil {
		return nil, err
	}
	return []figure{
		{metric: "cpu/list, one version", unit: "µs", value: fresh.perOperation},
		{metric: fmt.Sprintf("cpu/list, %d versions", keyVersions), unit: "µs", value: old.perOperation},
		{metric: "cpu/list, compacted", unit: "µs", value: after.perOperation},
		{metric: "compacted against one", unit: "x", value: after.perOperation / fresh.perOperation},
	}, v.Stop(syscall.SIGTERM)
}

// listedPutsPerSecond is the rate of the puts during lists.
const listedPutsPerSecond = 100

// putsBesideLists measures puts at a constant rate while many clients repeatedly list all keys.
func putsBesideLists(ctx context.Context, t *trial) ([]figure, error) {
	v, err := t.filled(ctx, t.scale.List)
	if err != nil {
		return nil, err
	}
	defer v.Kill()
	// Let the generator allocate its memory for the answers before the measurement. Otherwise, only
	// the system that runs first would be affected.
	if _, err := load.Lists(someLists, 4*someLists, t.scale.List).Run(ctx, v); err != nil {
		return nil, fmt.Errorf("%w\n%s", err, v.LogTail())
	}
	listed := load.RunBeside(ctx, v, load.Lists(someLists, 0, t.scale.List))
	l := load.Overwrites(200, t.scale.paced(listedPutsPerSecond), t.scale.List)
	l.PerSecond = listedPutsPerSecond
	written, err := l.Run(ctx, v)
	o, failure := listed()
	if err == nil {
		err = failure
	}
	if err != nil {
		return nil, fmt.Errorf("%w\n%s", err, v.LogTail())
	}
	return []figure{
		{metric: "put p50", unit: "ms", value: stats.Milliseconds(stats.Percentile(written.Latencies, 0.5))},
		{metric: "put p99", unit: "ms", value: stats.Milliseconds(stats.Percentile(written.Latencies, 0.99))},
		{metric: "lists", unit: "op/s", value: cost{Outcome: o}.rate()},
	}, v.Stop(syscall.SIGTERM)
}
