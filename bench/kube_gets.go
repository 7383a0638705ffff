package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/bench/kubeobject"
	"holdfast/bench/stats"
	"holdfast/internal/testkit/launch"
)

// kubeGets performs the consistent gets of Kubernetes 1.38. Each reads the revision of the store, and waits until the
// cache of its type has that revision. There is one for each write of a pod. That of a creation is for a type without
// writes, whose cache needs a progress request. The others are for pods, whose cache also moves by its events.
type kubeGets struct {
	schedule
	members int
	conns   [apiservers]*connection
	watches *kubeWatches

	// pods and quiet have the durations at the followers, or at the only member.
	pods, quiet stats.Histogram
}

// run performs the gets that are due within length. Those that cannot begin by then count as if they had waited until the end.
func (g *kubeGets) run(ctx context.Context, length time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, length+drainTimeout)
	defer cancel()
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(mostWaiting)
	began := time.Now()
	for n := 0; n < g.before(length) && ctx.Err() == nil; n++ {
		apiserver, watched, durations := n%apiservers, int(kubeobject.Pod), &g.pods
		if n%writesPerPod == 0 {
			watched, durations = len(busyTypes)+n/writesPerPod%(watchedTypes-len(busyTypes)), &g.quiet
		}
		due := began.Add(g.due(n))
		launch.SleepUntil(due)
		group.Go(func() (err error) {
			if time.Since(began) < length {
				err = g.get(ctx, apiserver, watched, n)
			}
			if apiserver > 0 || g.members == 1 {
				durations.Add(time.Since(due))
			}
			return err
		})
	}
	return group.Wait()
}

// get performs the n-th get, for the watched type with this number.
func (g *kubeGets) get(ctx context.Context, apiserver, watched, n int) error {
	revision, err := g.read(ctx, apiserver, []byte(strings.TrimSuffix(watchedPrefixes[watched], "/")))
	if err == nil && !g.watches.cache(apiserver, watched).reach(ctx, revision) {
		_, err = g.read(ctx, apiserver, kubeobject.Pod.Key(n/writesPerPod+1))
	}
	if err != nil {
		return fmt.Errorf("get an object of %s: %w", watchedPrefixes[watched], err)
	}
	return nil
}

// read reads a key until the server does not refuse that, and returns the revision of the store.
func (g *kubeGets) read(ctx context.Context, apiserver int, key []byte) (int64, error) {
	for {
		a, err := api{conn: g.conns[apiserver]}.list(ctx, &pb.RangeRequest{Key: key})
		if !temporary(err) || ctx.Err() != nil {
			return a.revision, err
		}
		time.Sleep(retryAfter)
	}
}

func (g *kubeGets) figures() []figure {
	where := " at a follower"
	if g.members == 1 {
		where = ""
	}
	return append(distribution("pod get"+where, &g.pods), distribution("quiet get"+where, &g.quiet)...)
}
