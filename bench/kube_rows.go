package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/bench/kubeobject"
	"holdfast/bench/stats"
	"holdfast/bench/usage"
	"holdfast/internal/testkit/launch"
)

// kubeGroup is the name of the group of rows with a Kubernetes control plane, and the prefix of
// their names.
const kubeGroup = "kube"

// A kubeSize has the numbers of objects of a Kubernetes cluster, and its writes per second.
type kubeSize struct {
	nodes, pods int
	fewPods     int // in the short form
	churn       int // pods that are created, and as many that are deleted
	renewals    int // of the leases of nodes; each is renewed every ten seconds
	statuses    int // of nodes
	events      int
	encrypted   bool   // the values do not compress
	release     string // of Kubernetes
}

// The releases of Kubernetes whose requests differ (B9). 1.37 is the default.
const (
	release137 = "1.37"
	release138 = "1.38"
)

// throughCache reports whether gets and conflicts use the watch cache. An apiserver with encryption does not do that.
func (z kubeSize) throughCache() bool { return z.release == release138 && !z.encrypted }

var (
	kube5k   = kubeSize{nodes: 5_000, pods: 150_000, fewPods: 20_000, churn: 20, renewals: 500, statuses: 24, events: 105}
	kube20k  = kubeSize{nodes: 20_000, pods: 200_000, fewPods: 30_000, churn: 80, renewals: 2_000, statuses: 98, events: 420}
	kube50k  = kubeSize{nodes: 50_000, pods: 500_000, fewPods: 50_000, churn: 200, renewals: 5_000, statuses: 244, events: 1_050}
	kube100k = kubeSize{nodes: 100_000, pods: 1_000_000, fewPods: 100_000, churn: 500, renewals: 10_000, statuses: 488, events: 2_600}
)

// writesPerPod is the number of writes of one pod: it is created, updated five times and deleted.
const writesPerPod = 7

// at returns the size for a scale.
func (z kubeSize) at(s scale) kubeSize {
	if s.FewPods {
		z.pods = z.fewPods
	}
	for _, n := range []*int{&z.nodes, &z.pods, &z.churn, &z.renewals, &z.statuses, &z.events} {
		*n = max(*n/s.ClusterPart, 1)
	}
	z.pods = max(z.pods, writesPerPod*z.churn)
	return z
}

// podWrite returns the step and the pod of the n-th write of pods. Each second, churn pods are
// created. The scheduler and the node update each of them one, two and three seconds later. The
// same number of pods, the oldest ones, are deleted, and updated two seconds and one second before
// that.
func (z kubeSize) podWrite(n int) (step, int) {
	oldest := n / writesPerPod
	newest := oldest + z.pods
	switch part := n % writesPerPod; part {
	case 0:
		return create, newest
	case 1, 2, 3:
		return update, newest - part*z.churn
	case 4, 5:
		return update, oldest + (6-part)*z.churn
	default:
		return remove, oldest
	}
}

// takeInTimeout is the time limit for creating the objects of a cluster.
const takeInTimeout = 20 * time.Minute

// kubernetes returns the row of a control plane. It writes at a constant rate, watches all types
// and compacts. At the end, another apiserver starts. If etcd fails, the
// marks are open, and the report has the reason.
func kubernetes(z kubeSize, own shape) func(context.Context, *trial) ([]figure, error) {
	return func(ctx context.Context, t *trial) ([]figure, error) {
		c, err := t.productionCluster(ctx, cmp.Or(t.shape.members, own.members))
		if err != nil {
			return nil, err
		}
		defer c.Close()
		v, z := c.Members[0], z.at(t.scale)
		z.encrypted, z.release = own.encrypted || t.shape.encrypted, cmp.Or(t.shape.release, own.release)
		began := time.Now()
		loading, cancel := context.WithTimeout(ctx, takeInTimeout)
		defer cancel()
		revisions, err := fillRegistry(loading, v, z, t.scale.Cluster)
		filled := figure{metric: loadMetric, unit: "s", value: time.Since(began).Seconds()}
		if err != nil {
			err = fmt.Errorf("create the objects of %d nodes: %w", z.nodes, err)
		}
		var figures []figure
		if err == nil {
			err = c.Level(loading)
		}
		if err == nil {
			figures, err = t.controlPlane(ctx, c, z, revisions)
		}
		if err != nil && !t.system.ours && !t.system.floor && ctx.Err() == nil {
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
	ctx context.Context, c *launch.Cluster, z kubeSize, revisions [kubeobject.Kinds][]int64,
) ([]figure, error) {
	v := c.Members[0] // the leader; memory, disk and the read of everything are its own
	head, err := currentRevision(ctx, v)
	if err != nil {
		return nil, err
	}
	working, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	watches, err := newKubeWatches(working, c, head+1, z.release != release138, fail)
	if err != nil {
		return nil, err
	}
	defer watches.close()
	p, err := t.newKubeWriter(working, c, z, revisions)
	if err != nil {
		return nil, err
	}
	defer p.close()
	var gets *kubeGets
	if z.throughCache() {
		p.caches = watches
		gets = &kubeGets{schedule: p.flows[kubeobject.Pod].schedule, members: len(c.Members),
			conns: p.connections[kubeobject.Pod], watches: watches}
	}
	// The remaining work for the objects and connections does not count.
	before, err := usage.SettleAll(ctx, c.Pids(), t.scale.Settle)
	if err != nil {
		return nil, err
	}
	if err := usage.ResetPeak(v.Pid()); err != nil {
		return nil, err
	}
	profiled := t.profiledFor(ctx, t.scale.Cluster, c.Members)
	generator, err := t.work(working, v, p, gets, watches)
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
		value: stats.Microseconds(usage.Spent(before, after)) / float64(p.written())}}
	if len(after) > 1 {
		figures = append(figures,
			figure{metric: "cpu/write leader", unit: "µs",
				value: stats.Microseconds(after[0]-before[0]) / float64(p.written())})
	}
	figures = append(figures, p.figures()...)
	if gets != nil {
		figures = append(figures, gets.figures()...)
	}
	figures = append(figures, distribution("event delay", &watches.delays)...)
	if t.system.floor {
		return figures, nil // it has no objects
	}
	stored, err := footprint(v)
	if err != nil {
		return nil, err
	}
	starting := *t
	starting.row += "-read"
	profiled = starting.profiled(ctx, []*launch.Member{v})
	keys, reading, err := readRegistry(ctx, v)
	if err != nil {
		return nil, fmt.Errorf("read everything: %w", err)
	}
	if err := profiled(); err != nil {
		return nil, err
	}
	if least := 2*z.nodes + z.pods + p.grown(); keys < least {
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

// work lets the apiservers write, get, watch and compact, and checks that no event is lost. gets may be nil.
// It returns the average number of cores that the generator has used.
func (t *trial) work(ctx context.Context, v *launch.Member, p *kubeWriter, gets *kubeGets, watches *kubeWatches) (cores float64, err error) {
	conn, err := v.Dial()
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	before, err := usage.CPUTime(os.Getpid())
	if err != nil {
		return 0, err
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	compacting, stop := context.WithCancel(ctx)
	defer stop()
	c, compacted := &compactor{kv: pb.NewKVClient(conn)}, make(chan struct{})
	go func() {
		defer close(compacted)
		if err := c.run(compacting, t.scale.Compaction); err != nil {
			fail(err)
		}
	}()
	began := time.Now()
	group, running := errgroup.WithContext(ctx)
	group.Go(func() error { return p.run(running, t.scale.Cluster, watches.askProgress) })
	if gets != nil {
		group.Go(func() error { return gets.run(running, t.scale.Cluster) })
	}
	if err := group.Wait(); err != nil {
		return 0, err
	}
	stop()
	<-compacted
	took := time.Since(began)
	after, err := usage.CPUTime(os.Getpid())
	if err != nil {
		return 0, err
	}
	if c.compacted == 0 && t.scale.Cluster > 3*t.scale.Compaction {
		return 0, fmt.Errorf("nothing was compacted in %v", took)
	}
	if p.conflicts != p.planned {
		return 0, fmt.Errorf("%d of %d updates met a conflict, and %d should have", p.conflicts, p.updates, p.planned)
	}
	return (after - before).Seconds() / took.Seconds(), watches.complete(ctx, p.flows)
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
