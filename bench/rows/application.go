package rows

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/bench/chart"
	"holdfast/bench/load"
	"holdfast/bench/stats"
	"holdfast/internal/testkit/hardware"
	"holdfast/internal/testkit/launch"
	"holdfast/internal/testkit/seed"
)

// The application of the rows fault-* is etcd's Go client with all endpoints and default settings.
const (
	applicationRate    = 200 // requests a second: two puts for each linearizable read
	applicationTimeout = 2 * time.Second
	// Each of applicationSessions further clients keeps a lease alive, and watches the keys with a leader required.
	applicationSessions = 9
	sessionTTL          = 5 // seconds
	// The fault begins after beforeFault. No request should fail that is due faultGrace after it or later.
	beforeFault = 3 * time.Second
	faultGrace  = 3 * time.Second
)

// A session is a client that holds a lease and a watch.
type session struct {
	lost atomic.Bool         // the client has given up its lease
	seen map[int64]time.Time // when the watch got each revision
}

// start grants the lease and starts the watch. running ends after ctx.
func (s *session) start(ctx context.Context, client *clientv3.Client, running *sync.WaitGroup) error {
	s.seen = map[int64]time.Time{}
	soon, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	lease, err := client.Grant(soon, sessionTTL)
	if err != nil {
		return fmt.Errorf("grant a lease: %w", err)
	}
	answers, err := client.KeepAlive(ctx, lease.ID)
	if err != nil {
		return err
	}
	events := client.Watch(clientv3.WithRequireLeader(ctx), "/bench/", clientv3.WithPrefix(), clientv3.WithRev(lease.Revision+1))
	running.Go(func() {
		for range answers {
		}
		s.lost.Store(ctx.Err() == nil)
	})
	running.Go(func() {
		for r := range events {
			for _, e := range r.Events {
				s.seen[e.Kv.ModRevision] = time.Now()
			}
		}
	})
	return nil
}

// A result is what became of one request.
type result struct {
	ended    time.Time // zero if it has failed
	revision int64     // that a put has made
}

// runApplication sends requests at a constant rate, and calls begin after beforeFault. The fault lasts for t.scale.Fault.
func runApplication(
	ctx context.Context, t *trial, c *launch.Cluster, fault string, begin func() error,
) ([]figure, error) {
	streams, stop := context.WithCancel(ctx)
	var streaming, requesting sync.WaitGroup
	defer streaming.Wait()
	defer stop()
	sessions := make([]session, applicationSessions)
	for i := range sessions {
		client, err := clientv3.New(c.ClientConfig())
		if err != nil {
			return nil, err
		}
		defer client.Close()
		if err := sessions[i].start(streams, client, &streaming); err != nil {
			return nil, err
		}
		time.Sleep(2 * time.Second / applicationSessions) // spreads the renewals over their interval
	}
	client, err := clientv3.New(c.ClientConfig())
	if err != nil {
		return nil, err
	}
	defer client.Close()

	chosen, err := seed.Value()
	if err != nil {
		return nil, err
	}
	random := rand.New(rand.NewPCG(chosen, 0))
	requests := load.Schedule{PerSecond: applicationRate}
	results := make([]result, requests.Before(beforeFault+t.scale.Fault))
	latencies := make([]time.Duration, len(results))
	first, began := requests.Before(beforeFault), time.Now()
	for n := 0; n < len(results) && err == nil && ctx.Err() == nil; n++ {
		if hardware.SleepUntil(began.Add(requests.Due(n))); n == first {
			err = begin()
			began = time.Now().Add(-beforeFault)
		}
		key, read := string(load.KeyOf(n*t.scale.Preload/len(results))), random.IntN(3) == 0
		requesting.Go(func() {
			sent := time.Now()
			results[n] = sendRequest(ctx, client, key, read)
			latencies[n] = time.Since(sent)
		})
	}
	if requesting.Wait(); err != nil || ctx.Err() != nil {
		return nil, fmt.Errorf("begin the fault: %w", cmp.Or(err, ctx.Err()))
	}
	time.Sleep(faultGrace) // for the last events, and for clients to give up their leases
	stop()
	streaming.Wait()
	t.record(chart.Timeline{Noun: "request",
		Load:   fmt.Sprintf("%d requests a second that fail after %v", applicationRate, applicationTimeout),
		Length: beforeFault + t.scale.Fault, Events: []chart.Event{{At: beforeFault, Name: fault}}}, latencies)
	return applicationFigures(results[first:], results[requests.Before(beforeFault+faultGrace):], sessions), nil
}

// sendRequest reads or overwrites a key.
func sendRequest(ctx context.Context, client *clientv3.Client, key string, read bool) result {
	ctx, cancel := context.WithTimeout(ctx, applicationTimeout)
	defer cancel()
	op := clientv3.OpPut(key, string(load.Noise[:load.ValueBytes]), clientv3.WithPrevKV())
	if read {
		op = clientv3.OpGet(key)
	}
	switch r, err := client.Do(ctx, op); {
	case err != nil:
		return result{}
	case read:
		return result{ended: time.Now()}
	default:
		return result{time.Now(), r.Put().Header.Revision}
	}
}

// applicationFigures summarizes the requests since the fault, those since faultGrace after it, and the sessions. A
// revision that a watch never got counts as arriving now.
func applicationFigures(all, late []result, sessions []session) []figure {
	served := func(results []result) (percent float64) {
		count := 0
		for _, r := range results {
			if !r.ended.IsZero() {
				count++
			}
		}
		return 100 * float64(count) / float64(len(results))
	}
	kept, behind, now := 0, time.Microsecond, time.Now()
	for i := range sessions {
		if !sessions[i].lost.Load() {
			kept++
		}
		for _, r := range all {
			if r.revision != 0 {
				behind = max(behind, cmp.Or(sessions[i].seen[r.revision], now).Sub(r.ended))
			}
		}
	}
	return []figure{
		{metric: "served", unit: "%", value: served(all)},
		{metric: "served after 3 s", unit: "%", value: served(late)},
		{metric: "leases kept", unit: "%", value: 100 * float64(kept) / float64(len(sessions))},
		{metric: "watch behind, longest", unit: "ms", value: stats.Milliseconds(behind)},
	}
}
