package rows

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"holdfast/bench/kubeload"
	"holdfast/bench/kubeobject"
	"holdfast/bench/stats"
	"holdfast/bench/usage"
	"holdfast/internal/testkit/launch"
)

// kubeGroup is the name of the group of rows with a Kubernetes control plane, and the prefix of
// their names.
const kubeGroup = "kube"

// takeInTimeout is the time limit for creating the objects of a cluster.
const takeInTimeout = 20 * time.Minute

// kubernetes returns the row of a control plane. It writes at a constant rate, watches all types
// and compacts. At the end, another apiserver starts. If etcd fails, the
// marks are open, and the report has the reason.
func kubernetes(z kubeload.Size, own shape) func(context.Context, *trial) ([]figure, error) {
	return func(ctx context.Context, t *trial) ([]figure, error) {
		c, err := t.productionCluster(ctx, cmp.Or(t.shape.members, own.members))
		if err != nil {
			return nil, err
		}
		defer c.Close()
		v, z := c.Members[0], z.Part(t.scale.ClusterPart, t.scale.FewPods)
		z.Encrypted, z.Release = own.encrypted || t.shape.encrypted, cmp.Or(t.shape.release, own.release)
		began := time.Now()
		loading, cancel := context.WithTimeout(ctx, takeInTimeout)
		defer cancel()
		revisions, err := kubeload.FillRegistry(loading, v, z, t.scale.Cluster)
		filled := figure{metric: loadMetric, unit: "s", value: time.Since(began).Seconds()}
		if err != nil {
			err = fmt.Errorf("create the objects of %d nodes: %w", z.Nodes, err)
		}
		var figures []figure
		if err == nil {
			err = c.Level(loading)
		}
		if err == nil {
			figures, err = t.controlPlane(ctx, c, z, revisions, own.countsInKernel)
		}
		if err != nil && !t.system.Ours && !t.system.Floor && ctx.Err() == nil {
			filled.open = fmt.Sprintf("%s failed: %v", t.system.Name, err)
			return []figure{filled}, nil
		}
		if err != nil {
			return nil, fmt.Errorf("%w\n%s", err, v.LogTail())
		}
		return append(figures, filled), nil
	}
}

// controlPlane runs all apiservers with a cluster that has their objects, and then starts another
// one.
func (t *trial) controlPlane(
	ctx context.Context, c *launch.Cluster, z kubeload.Size, revisions [kubeobject.Kinds][]int64, countsInKernel bool,
) ([]figure, error) {
	v := c.Members[0] // the leader; memory, disk and the read of everything are its own
	work := kubeload.Work{Size: z, Length: t.scale.Cluster, Compaction: t.scale.Compaction, NoConflicts: t.system.Floor}
	plane, err := work.Connect(ctx, c, revisions)
	if err != nil {
		return nil, err
	}
	defer plane.Close()
	p := plane.Writer
	// The remaining work for the objects and connections does not count.
	before, err := usage.SettleAll(ctx, c.Pids(), t.scale.Settle)
	if err != nil {
		return nil, err
	}
	if err := usage.ResetPeak(v.Pid()); err != nil {
		return nil, err
	}
	profiled := t.profiledFor(ctx, t.scale.Cluster, c.Members)
	var counts kernelCounts
	if countsInKernel {
		counts = countInKernel(c.Pids())
		defer counts.close()
	}
	generator, err := plane.Run()
	if err != nil {
		return nil, err
	}
	counted, err := counts.figures(float64(p.Written()))
	if err != nil {
		return nil, err
	}
	if err := profiled(); err != nil {
		return nil, err
	}
	after, err := usage.SettleAll(ctx, c.Pids(), t.scale.Settle)
	if err != nil {
		return nil, err
	}
	figures := []figure{{metric: "cpu/write", unit: "µs",
		value: stats.Microseconds(usage.Spent(before, after)) / float64(p.Written())}}
	if len(after) > 1 {
		figures = append(figures,
			figure{metric: "cpu/write leader", unit: "µs",
				value: stats.Microseconds(after[0]-before[0]) / float64(p.Written())})
	}
	figures = append(figures, counted...)
	figures = append(figures, writerFigures(p)...)
	if plane.Gets != nil {
		figures = append(figures, getFigures(plane.Gets)...)
	}
	figures = append(figures, distribution("watch at the leader", &plane.Watches.LeaderDelays)...)
	if len(c.Members) > 1 {
		figures = append(figures, distribution("watch at a follower", &plane.Watches.FollowerDelays)...)
	}
	if t.system.Floor {
		return figures, nil // it has no objects
	}
	stored, err := footprint(v)
	if err != nil {
		return nil, err
	}
	starting := *t
	starting.row += "-read"
	profiled = starting.profiled(ctx, []*launch.Member{v})
	keys, reading, err := kubeload.ReadRegistry(ctx, v)
	if err != nil {
		return nil, fmt.Errorf("read everything: %w", err)
	}
	if err := profiled(); err != nil {
		return nil, err
	}
	if least := 2*z.Nodes + z.Pods + p.Grown(); keys < least {
		return nil, fmt.Errorf("an apiserver that starts finds %d objects, and there are at least %d", keys, least)
	}
	peak, err := usage.PeakBytes(v.Pid())
	if err != nil {
		return nil, err
	}
	figures = append(figures, figure{metric: "peak memory", unit: "MiB", value: float64(peak) / (1 << 20)})
	figures = append(figures, stored...)
	return append(figures,
		figure{metric: "everything read", unit: "s", value: reading.Seconds()},
		figure{metric: "generator", unit: "cores", value: generator}), nil
}

// footprint returns the memory and disk space of a server.
func footprint(v *launch.Member) ([]figure, error) {
	resident, err := usage.ResidentBytes(v.Pid())
	if err != nil {
		return nil, err
	}
	disk, err := usage.DiskBytes(v.Dir)
	return []figure{
		{metric: "memory", unit: "MiB", value: float64(resident) / (1 << 20)},
		{metric: "on disk", unit: "MiB", value: float64(disk) / (1 << 20)},
	}, err
}
