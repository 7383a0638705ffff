package kube

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// A Resource is a type of objects, with the way in which they are written.
type Resource struct {
	Name    string
	Objects int   // number of keys
	Writers int   // number for each apiserver
	TTL     int64 // in seconds; 0 without leases
	Reuse   reuse // how long a lease is reused
	// Renew makes each writer update its own object repeatedly, as apiservers do with the leases
	// that identify them. There are no deletions.
	Renew bool
	Pause time.Duration // pause between two writes of a writer
}

// Statistics counts the operations of a run.
type Statistics struct {
	reads, comparisons atomic.Int64

	mu     sync.Mutex
	waited []time.Duration // durations of consistent reads
}

// A Release of Kubernetes determines the requests of an apiserver.
type Release int

// The package comment lists the differences.
const (
	Release137 Release = iota
	Release138
)

// An Apiserver has a cache for each resource.
type Apiserver struct {
	name     string
	release  Release
	endpoint string
	ledger   *Ledger
	served   map[string]*served
}

// served is a resource of one apiserver.
type served struct {
	Resource
	storage *Storage
	cache   *Cache
}

// NewApiserver opens a client for each resource.
func NewApiserver(name string, release Release, endpoint string, resources []Resource, ledger *Ledger) (*Apiserver, error) {
	a := &Apiserver{name: name, release: release, endpoint: endpoint, ledger: ledger, served: map[string]*served{}}
	for _, r := range resources {
		s, err := a.storage(r)
		if err != nil {
			a.Close()
			return nil, err
		}
		a.served[r.Name] = &served{r, s, NewCache(s)}
	}
	return a, nil
}

func (a *Apiserver) storage(r Resource) (*Storage, error) {
	client, err := dial(a.endpoint)
	if err != nil {
		return nil, err
	}
	s := &Storage{client: client, release: a.release, prefix: "/registry/" + r.Name + "/", ledger: a.ledger}
	if r.TTL > 0 {
		s.leases = &leases{client: client.Client, ttl: r.TTL, reuse: r.Reuse}
	}
	return s, nil
}

// Close closes the clients.
func (a *Apiserver) Close() {
	for _, s := range a.served {
		s.storage.client.Close()
	}
}

// Caches runs the caches until the context ends.
func (a *Apiserver) Caches(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	for _, s := range a.served {
		group.Go(func() error { return s.cache.Run(ctx) })
	}
	return group.Wait()
}

// Work writes, reads and restarts watches until the context ends. It returns an error only for a
// violation.
func (a *Apiserver) Work(ctx context.Context, statistics *Statistics) error {
	group, ctx := errgroup.WithContext(ctx)
	for _, s := range a.served {
		for w := range s.Writers {
			group.Go(func() error { return a.write(ctx, s, w) })
		}
		group.Go(func() error { return read(ctx, s.cache, statistics) })
		group.Go(func() error { return a.churnCaches(ctx, s, statistics) })
	}
	group.Go(func() error {
		for ctx.Err() == nil {
			for _, s := range a.served {
				pause(ctx, 300*time.Millisecond)
				s.cache.Restart(ctx)
			}
		}
		return nil
	})
	return group.Wait()
}

// write is the loop of one writer.
func (a *Apiserver) write(ctx context.Context, s *served, writer int) error {
	r := rand.New(rand.NewPCG(uint64(writer), uint64(int(a.release)+len(s.Name))))
	padding := strings.Repeat("x", 300)
	for n := 0; ctx.Err() == nil; n++ {
		key := fmt.Sprintf("%sobject-%03d", s.storage.prefix, r.IntN(s.Objects))
		value := func(attempt int) string {
			return fmt.Sprintf("%s/%s/%d/%d/%d %s", a.name, s.Name, writer, n, attempt, padding[:r.IntN(len(padding))])
		}
		var err error
		row := s.cache.Row(key)
		switch {
		case s.Renew:
			key = fmt.Sprintf("%s%s-%d", s.storage.prefix, a.name, writer)
			if row = s.cache.Row(key); row == nil {
				err = s.storage.Create(ctx, key, value(0))
			} else {
				err = s.storage.Update(ctx, key, row, value)
			}
		case row == nil:
			err = s.storage.Create(ctx, key, value(0))
		case r.IntN(4) == 0:
			if a.release == Release138 {
				row, err = s.storage.Get(ctx, key)
			}
			if err == nil {
				err = s.storage.Delete(ctx, key, row)
			}
		default:
			err = s.storage.Update(ctx, key, row, value)
		}
		if b := (*violation)(nil); errors.As(err, &b) {
			return b
		}
		if err != nil && !errors.Is(err, errExists) && !errors.Is(err, errNotFound) {
			pause(ctx, 20*time.Millisecond)
		}
		pause(ctx, s.Pause)
	}
	return nil
}

// read repeats consistent reads, which compare the cache with a list.
func read(ctx context.Context, c *Cache, statistics *Statistics) error {
	for how := listMode(0); ctx.Err() == nil; how = (how + 1) % ways {
		took, compared, err := c.ConsistentRead(ctx, how)
		if b := (*violation)(nil); errors.As(err, &b) {
			return b
		}
		if err == nil {
			statistics.reads.Add(1)
			statistics.mu.Lock()
			statistics.waited = append(statistics.waited, took)
			statistics.mu.Unlock()
		}
		if compared {
			statistics.comparisons.Add(1)
		}
		pause(ctx, 50*time.Millisecond)
	}
	return nil
}

// churnCaches repeatedly opens a new cache with its own client during the other operations, reads
// from it and closes it.
func (a *Apiserver) churnCaches(ctx context.Context, s *served, statistics *Statistics) error {
	for ctx.Err() == nil {
		storage, err := a.storage(s.Resource)
		if err != nil {
			return err
		}
		c := NewCache(storage)
		running, stop := context.WithCancel(ctx)
		ended := make(chan error, 1)
		go func() { ended <- c.Run(running) }()
		for how := range ways {
			if _, _, e := c.ConsistentRead(running, how); e != nil {
				err = errors.Join(err, e)
			}
		}
		stop()
		err = errors.Join(err, <-ended)
		storage.client.Close()
		if b := (*violation)(nil); errors.As(err, &b) {
			return b
		}
		pause(ctx, 200*time.Millisecond)
	}
	return nil
}
