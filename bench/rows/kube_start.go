package rows

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"holdfast/bench/kubeload"
	"holdfast/bench/stats"
	"holdfast/bench/systems"
	"holdfast/bench/usage"
	"holdfast/internal/testkit/launch"
)

// starts is the number of sequential starts. It reduces the influence of variations of a few
// milliseconds.
const starts = 5

// apiserverStarts returns the row of apiservers that start with an idle control plane. Each reads
// all objects.
func apiserverStarts(z kubeload.Size) func(context.Context, *trial) ([]figure, error) {
	return func(ctx context.Context, t *trial) ([]figure, error) {
		c, err := t.productionCluster(ctx, cmp.Or(t.shape.members, systems.ClusterSize))
		if err != nil {
			return nil, err
		}
		defer c.Close()
		v, z := c.Members[0], z.Part(t.scale.ClusterPart, t.scale.FewPods)
		z.Encrypted = t.shape.encrypted
		if _, err := kubeload.FillRegistry(ctx, v, z, 0); err != nil {
			return nil, fmt.Errorf("create the objects of %d nodes: %w\n%s", z.Nodes, err, v.LogTail())
		}
		before, err := usage.SettleAll(ctx, c.Pids(), t.scale.Settle)
		if err != nil {
			return nil, err
		}
		if err := usage.ResetPeak(v.Pid()); err != nil {
			return nil, err
		}
		profiled := t.profiled(ctx, []*launch.Member{v})
		var took []time.Duration
		for range starts {
			keys, reading, err := kubeload.ReadRegistry(ctx, v)
			if err != nil {
				return nil, fmt.Errorf("read everything: %w\n%s", err, v.LogTail())
			}
			if least := 2*z.Nodes + z.Pods; keys < least {
				return nil, fmt.Errorf("an apiserver that starts finds %d objects, and there are at least %d", keys, least)
			}
			took = append(took, reading)
		}
		after, err := usage.CPUTime(v.Pid())
		if err != nil {
			return nil, err
		}
		peak, err := usage.PeakBytes(v.Pid())
		if err != nil {
			return nil, err
		}
		if err := profiled(); err != nil {
			return nil, err
		}
		return []figure{
			{metric: "cpu/start", unit: "ms", value: stats.Milliseconds(after-before[0]) / starts},
			{metric: "everything read", unit: "s", value: stats.Percentile(took, 0.5).Seconds()},
			{metric: "peak memory", unit: "MiB", value: float64(peak) / (1 << 20)},
		}, nil
	}
}
