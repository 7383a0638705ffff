package kubeload

import (
	"context"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/bench/kubeobject"
	"holdfast/bench/load"
	"holdfast/bench/stats"
	"holdfast/bench/wire"
	"holdfast/internal/testkit/hardware"
)

// Gets performs the consistent gets of Kubernetes 1.38. Each reads the revision of the store, and waits until the
// cache of its type has that revision. There is one for each write of a pod. That of a creation is for a type without
// writes, whose cache needs a progress request. The others are for pods, whose cache also moves by its events.
type Gets struct {
	load.Schedule
	Members int
	conns   [apiservers]*wire.Connection
	watches *Watches

	// Pods and quiet have the durations at the followers, or at the only member.
	Pods, Quiet stats.Histogram
}

// run performs the gets that are due within length. Those that cannot begin by then count as if they had waited until the end.
func (g *Gets) run(ctx context.Context, length time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, length+drainTimeout)
	defer cancel()
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(mostWaiting)
	began := time.Now()
	for n := 0; n < g.Before(length) && ctx.Err() == nil; n++ {
		apiserver, watched, durations := n%apiservers, int(kubeobject.Pod), &g.Pods
		if n%WritesPerPod == 0 {
			watched, durations = len(busyTypes)+n/WritesPerPod%(watchedTypes-len(busyTypes)), &g.Quiet
		}
		due := began.Add(g.Due(n))
		hardware.SleepUntil(due)
		group.Go(func() (err error) {
			if time.Since(began) < length {
				err = g.get(ctx, apiserver, watched, n)
			}
			if apiserver > 0 || g.Members == 1 {
				durations.Add(time.Since(due))
			}
			return err
		})
	}
	return group.Wait()
}

// get performs the n-th get, for the watched type with this number.
func (g *Gets) get(ctx context.Context, apiserver, watched, n int) error {
	revision, err := g.read(ctx, apiserver, []byte(strings.TrimSuffix(watchedPrefixes[watched], "/")))
	if err == nil && !g.watches.cache(apiserver, watched).reach(ctx, revision) {
		_, err = g.read(ctx, apiserver, kubeobject.Pod.Key(n/WritesPerPod+1))
	}
	if err != nil {
		return fmt.Errorf("get an object of %s: %w", watchedPrefixes[watched], err)
	}
	return nil
}

// read reads a key until the server does not refuse that, and returns the revision of the store.
func (g *Gets) read(ctx context.Context, apiserver int, key []byte) (int64, error) {
	for {
		a, err := g.conns[apiserver].List(ctx, &pb.RangeRequest{Key: key})
		if !temporary(err) || ctx.Err() != nil {
			return a.Revision, err
		}
		time.Sleep(retryAfter)
	}
}
