package main

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/testkit/launch"
)

// requestTimeout is longer than the servers' own limit of 7 s, so their errors are seen.
const requestTimeout = 10 * time.Second

// A load gives a work its clients, starts its requests and records their outcomes.
type load struct {
	cluster *launch.Cluster
	disk    string            // the model of its disks
	members []clientv3.Config // of a client at the site of each member, the leader first
	length  time.Duration
	clients []*clientv3.Client
	running sync.WaitGroup

	mu       sync.Mutex
	outcomes map[string]outcome
}

// An outcome has all requests or checks of one kind.
type outcome struct {
	count, failed int
	firstError    error
	took          []time.Duration // empty for checks
}

// connect returns the n-th client. Client 0 uses the leader, so no result depends on who has won the election (W1).
func (l *load) connect(n int) (*clientv3.Client, error) {
	return clientv3.New(l.members[n%len(l.members)])
}

// connectAll returns clients that stay until close.
func (l *load) connectAll(ctx context.Context, count int) (clients []*clientv3.Client, err error) {
	for n := range count {
		client, err := l.connect(n)
		if err != nil {
			return nil, err
		}
		clients, l.clients = append(clients, client), append(l.clients, client)
		if _, err := client.Get(ctx, "connected", clientv3.WithSerializable()); err != nil {
			return nil, err
		}
	}
	return clients, nil
}

func (l *load) close() {
	for _, client := range l.clients {
		client.Close()
	}
}

// onFastDisks lifts the limits of the disks while prepare stores the data that a work begins with.
func (l *load) onFastDisks(prepare func() error) error {
	return cmp.Or(setDisks(l.cluster, "fast"), prepare(), setDisks(l.cluster, l.disk))
}

// A flow calls do once in each interval. n counts the calls.
type flow struct {
	interval time.Duration
	do       func(n int)
}

// pace runs flows for the length of the load, and waits for their calls. Each call has its own goroutine (W2). Its
// moment within the interval is random, so that it is not in step with a server's timers, but always the same (W1).
func (l *load) pace(ctx context.Context, flows ...flow) {
	began := time.Now()
	for i, f := range flows {
		l.running.Go(func() {
			moments := rand.New(rand.NewPCG(uint64(i), 0))
			for n := 0; time.Duration(n)*f.interval < l.length; n++ {
				from := time.Duration(n) * f.interval
				due := from + time.Duration(moments.Int64N(int64(min(f.interval, l.length-from))))
				if !sleep(ctx, due-time.Since(began)) {
					return
				}
				l.running.Go(func() { f.do(n) })
			}
		})
	}
	sleep(ctx, l.length)
	l.running.Wait()
}

// request measures do, and reports whether it has succeeded.
func (l *load) request(ctx context.Context, kind string, do func(context.Context) error) bool {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	began := time.Now()
	err := do(ctx)
	took := time.Since(began)
	if err != nil {
		took = requestTimeout // W3
	}
	l.record(kind, err, took)
	return err == nil
}

// record counts a request with its time, or a check without one.
func (l *load) record(kind string, err error, took ...time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	o := l.outcomes[kind]
	o.count++
	o.took = append(o.took, took...)
	if err != nil {
		o.failed++
		o.firstError = cmp.Or(o.firstError, err)
	}
	l.outcomes[kind] = o
}

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// errorOf drops a response.
func errorOf[T any](_ T, err error) error { return err }

// findKeys reads, and fails unless it gets so many keys.
func findKeys(ctx context.Context, client *clientv3.Client, want int, key string, options ...clientv3.OpOption) error {
	r, err := client.Get(ctx, key, options...)
	if err == nil && len(r.Kvs) != want {
		return fmt.Errorf("a read of %s finds %d keys instead of %d", key, len(r.Kvs), want)
	}
	return err
}
