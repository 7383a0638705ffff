// Package kubeload does the work of the three apiservers of a Kubernetes control plane. Call FillRegistry,
// Work.Connect and ControlPlane.Run.
package kubeload

import (
	"context"
	"fmt"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/bench/kubeobject"
	"holdfast/bench/usage"
	"holdfast/internal/testkit/launch"
)

// Work describes what a control plane does.
type Work struct {
	Size        Size
	Length      time.Duration // of the writes
	Compaction  time.Duration // between two compactions
	NoConflicts bool          // for a server that compares nothing
}

// A ControlPlane has the connections and the measurements of all apiservers.
type ControlPlane struct {
	Writer  *Writer
	Watches *Watches
	Gets    *Gets // nil if the apiservers make none

	work   Work
	leader *launch.Member
	ctx    context.Context // ends when a watch or a compaction fails
	fail   context.CancelCauseFunc
}

// Connect opens all connections and watches. The first member leads, and revisions is the result of FillRegistry.
// ctx also limits Run.
func (w Work) Connect(
	ctx context.Context, c *launch.Cluster, revisions [kubeobject.Kinds][]int64,
) (*ControlPlane, error) {
	a := &ControlPlane{work: w, leader: c.Members[0]}
	head, err := a.leader.Status(ctx)
	if err != nil {
		return nil, err
	}
	a.ctx, a.fail = context.WithCancelCause(ctx)
	a.Watches, err = newKubeWatches(a.ctx, c, head.Header.Revision+1, w.Size.Release != Release138, a.fail)
	if err == nil {
		a.Writer, err = w.newKubeWriter(a.ctx, c, revisions)
	}
	if err != nil {
		a.Close()
		return nil, err
	}
	if w.Size.throughCache() {
		a.Writer.caches = a.Watches
		a.Gets = &Gets{Schedule: a.Writer.Flows[kubeobject.Pod].Schedule, Members: len(c.Members),
			conns: a.Writer.connections[kubeobject.Pod], watches: a.Watches}
	}
	return a, nil
}

// Close closes the connections.
func (a *ControlPlane) Close() {
	a.fail(nil)
	if a.Writer != nil {
		a.Writer.close()
	}
	if a.Watches != nil {
		a.Watches.close()
	}
}

// Run lets the apiservers write, get, watch and compact, and checks that no event is lost.
// It returns the average number of cores that the generator has used.
func (a *ControlPlane) Run() (cores float64, err error) {
	ctx, p := a.ctx, a.Writer
	conn, err := a.leader.Dial()
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	before, err := usage.CPUTime(os.Getpid())
	if err != nil {
		return 0, err
	}
	compacting, stop := context.WithCancel(ctx)
	defer stop()
	c, compacted := &compactor{kv: pb.NewKVClient(conn)}, make(chan struct{})
	go func() {
		defer close(compacted)
		if err := c.run(compacting, a.work.Compaction); err != nil {
			a.fail(err)
		}
	}()
	began := time.Now()
	group, running := errgroup.WithContext(ctx)
	group.Go(func() error { return p.run(running, a.work.Length, a.Watches.askProgress) })
	if a.Gets != nil {
		group.Go(func() error { return a.Gets.run(running, a.work.Length) })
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
	if c.compacted == 0 && a.work.Length > 3*a.work.Compaction {
		return 0, fmt.Errorf("nothing was compacted in %v", took)
	}
	if p.conflicts != p.planned {
		return 0, fmt.Errorf("%d of %d updates met a conflict, and %d should have", p.conflicts, p.updates, p.planned)
	}
	return (after - before).Seconds() / took.Seconds(), a.Watches.complete(ctx, p.Flows)
}
