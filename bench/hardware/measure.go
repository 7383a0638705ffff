package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"holdfast/bench/stats"
	"holdfast/bench/usage"
	"holdfast/internal/testkit/hardware"
	"holdfast/internal/testkit/launch"
)

const (
	// setupTimeout limits all that a run takes beyond its length.
	setupTimeout = 5 * time.Minute

	// unpacedRate is the number of requests a second to which the costs of unpaced work are scaled.
	unpacedRate = 100
)

// A result is what one server has done in one pair.
type result struct {
	outcomes map[string]outcome // by the kind of request
	costs    costs              // of a member in a second
	sentKB   float64            // by a member in a second; 0 without links
}

// costs has a figure for each of the constants below.
type costs [4]float64

const (
	flushes   = iota
	writtenKB // without zeros
	cpuMilliseconds
	// zeroKB prepares the blocks of a log. One server writes them at its start, and another when it needs them. So
	// they are counted since the disk was made, and not for each second.
	zeroKB
)

// measure runs a pair on a new cluster. The members' logs stay in a new folder of dir.
func measure(ctx context.Context, p pair, s launch.Server, dir string, length time.Duration) (_ result, err error) {
	ctx, cancel := context.WithTimeout(ctx, length+setupTimeout)
	defer cancel()
	if dir, err = os.MkdirTemp(dir, p.name+"-"+s.Name+"-"); err != nil {
		return result{}, err
	}
	c, err := launch.NewCluster(launch.Config{
		Server: s, Size: p.members, Dir: dir, Hardware: launch.Hardware{Disk: p.disk, Links: p.links},
	})
	if err != nil {
		return result{}, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if err := start(ctx, c, p.disk); err != nil {
		return result{}, err
	}
	r, err := measureWork(ctx, p, c, length)
	return r, errors.Join(err, checkRunning(c))
}

// checkRunning returns an error if a member has ended.
func checkRunning(c *launch.Cluster) (err error) {
	for _, m := range c.Members {
		if !m.Running() {
			err = errors.Join(err, fmt.Errorf("%s has ended:\n%s", m.Name, m.LogTail()))
		}
	}
	return err
}

// configAt returns the configuration of a client of a member, at that member's site.
func configAt(c *launch.Cluster, m *launch.Member) clientv3.Config {
	config := c.ClientConfig(m)
	config.DialOptions = []grpc.DialOption{grpc.WithContextDialer(m.Network.Dial)}
	return config
}

// start slows the disks down before the members start, because a server may remember the best latency that it has seen.
func start(ctx context.Context, c *launch.Cluster, disk string) error {
	if err := setDisks(c, disk); err != nil {
		return err
	}
	if err := c.Start(ctx); err != nil {
		return err
	}
	if err := settle(ctx, c); err != nil {
		return err
	}
	return c.LeaderFirst(ctx)
}

// setDisks gives the disks of all members a model.
func setDisks(c *launch.Cluster, disk string) error {
	model, err := hardware.DiskNamed(disk)
	for _, m := range c.Members {
		err = errors.Join(err, m.Device().Become(model))
	}
	return err
}

func measureWork(ctx context.Context, p pair, c *launch.Cluster, length time.Duration) (result, error) {
	l := &load{cluster: c, disk: p.disk, length: length, outcomes: map[string]outcome{}}
	defer l.close()
	for _, m := range c.Members {
		l.members = append(l.members, configAt(c, m))
	}
	if strings.HasSuffix(p.name, usedSuffix) {
		if err := useBefore(ctx, l); err != nil {
			return result{}, fmt.Errorf("use the cluster before the work: %w", err)
		}
	}
	run, err := p.prepare(ctx, l)
	if err != nil {
		return result{}, fmt.Errorf("prepare the work: %w", err)
	}
	before, err := spent(c)
	if err != nil {
		return result{}, err
	}
	sentBefore := sentKB(c)
	run()
	sent := sentKB(c) - sentBefore
	after, err := spent(c)
	if err := errors.Join(err, ctx.Err()); err != nil {
		return result{}, err
	}
	r, seconds := result{outcomes: l.outcomes}, length.Seconds()
	if p.unpaced {
		seconds = 0
		for _, o := range r.outcomes {
			seconds += float64(o.count) / unpacedRate
		}
	}
	for i := range r.costs {
		r.costs[i] = (after[i] - before[i]) / seconds
	}
	r.costs[zeroKB] = after[zeroKB]
	r.sentKB = sent / seconds
	return r, nil
}

// sentKB returns what the site of the mean member has sent to the others, or 0 if the cluster has no links.
func sentKB(c *launch.Cluster) float64 {
	if c.Sites() == nil {
		return 0
	}
	return float64(c.Sites().Bytes()) / 1000 / float64(len(c.Members))
}

// settle waits until the large writes that follow a start have ended. Those that never end count as costs of the work.
func settle(ctx context.Context, c *launch.Cluster) error {
	const interval, mostIntervals, quietKB = 2 * time.Second, 30, 200
	before, err := spent(c)
	for n := 0; err == nil && n < mostIntervals && sleep(ctx, interval); n++ {
		var now costs
		if now, err = spent(c); now[writtenKB]+now[zeroKB]-before[writtenKB]-before[zeroKB] < quietKB {
			break
		}
		before = now
	}
	return err
}

// spent returns the mean costs of the members since their start, with the writes that wait in the page cache.
func spent(c *launch.Cluster) (mean costs, err error) {
	members := float64(len(c.Members))
	for _, m := range c.Members {
		errSync := m.Device().Sync()
		counters, errCounters := m.Device().Counters()
		cpu, errCPU := usage.CPUTime(m.Pid())
		if err := errors.Join(errSync, errCounters, errCPU); err != nil {
			return costs{}, fmt.Errorf("read the costs of %s: %w", m.Name, err)
		}
		mean[flushes] += float64(counters.Flushes) / members
		mean[writtenKB] += float64(counters.WrittenBytes-counters.ZeroBytes) / 1000 / members
		mean[zeroKB] += float64(counters.ZeroBytes) / 1000 / members
		mean[cpuMilliseconds] += stats.Milliseconds(cpu) / members
	}
	return mean, nil
}
