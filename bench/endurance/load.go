package endurance

import (
	"context"
	cryptorand "crypto/rand"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"holdfast/bench/kubeobject"
	"holdfast/internal/testkit/ledger"
)

// A writePattern is one way to write. Its live data stops growing within the first gigabyte of the whole load.
type writePattern struct {
	prefix  string
	writers int
	share   float64 // of the bytes of the load
	bytes   int     // of an average value
	cached  bool    // its keys are watched and listed, as by an apiserver
	// step returns the key and the value of a writer's n-th put, and a key to delete. -1 deletes none.
	step func(n int, r *rand.Rand) (key int, value []byte, deleted int)
}

var writePatterns = []writePattern{
	{"/jobs/", 8, 0.7, 200_000, false, func(n int, _ *rand.Rand) (int, []byte, int) {
		// A queue, in which every twentieth job stays much longer.
		if n%20 == 0 {
			return n, randomBytes(200_000), n - 400
		}
		return n, randomBytes(200_000), n - 20
	}},
	{"/documents/", 4, 0.22, 55_000, false, func(_ int, r *rand.Rand) (int, []byte, int) {
		// Few of the keys are hot.
		return int(100 * r.Float64() * r.Float64() * r.Float64()), randomBytes(10_000 + r.IntN(90_000)), -1
	}},
	{kubeobject.Pod.Prefix(), 6, 0.075, kubeobject.Pod.ValueBytes(), true,
		func(n int, r *rand.Rand) (int, []byte, int) {
			// A pod replaces the oldest one, and gets three updates on average.
			pod, deleted := n/4, n/4-200
			if n%4 != 0 {
				pod, deleted = max(0, pod-r.IntN(200)), -1
			}
			return pod, kubeobject.Pod.Value(nil, pod, time.Duration(n)*time.Second), deleted
		}},
	{kubeobject.Lease.Prefix(), 6, 0.005, kubeobject.Lease.ValueBytes(), true,
		func(n int, _ *rand.Rand) (int, []byte, int) {
			return n % 200, kubeobject.Lease.Value(nil, n%200, time.Duration(n)*time.Second), -1
		}},
}

// randomBytes returns a value that has nothing in common with any other. Parts of noise would share a dictionary.
func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = cryptorand.Read(b) // it cannot fail
	return b
}

const (
	visitTimeout = 2 * time.Second
	visitTTL     = 5 // seconds
)

// enduranceLoad is the clients of an endurance run.
type enduranceLoad struct {
	deployment *deployment
	client     *clientv3.Client
	session    *concurrency.Session // is kept alive for the whole run
	megabytes  float64
	seed       uint64
	ledgers    []*serialLedger
	retained   retainedData

	served, failed atomic.Int64 // attempts
	visits         atomic.Int64 // that have got the mutex
}

func newEnduranceLoad(ctx context.Context, d *deployment, megabytes float64, seed uint64) (*enduranceLoad, error) {
	client, err := d.connect(ctx, "app", d.Members...)
	if err != nil {
		return nil, err
	}
	session, err := concurrency.NewSession(client)
	if err != nil {
		return nil, errors.Join(err, client.Close())
	}
	return &enduranceLoad{deployment: d, client: client, session: session, megabytes: megabytes, seed: seed}, nil
}

// start starts the clients in group. They run until ctx ends.
func (l *enduranceLoad) start(ctx context.Context, group *errgroup.Group) {
	repeat := func(interval time.Duration, attempt func() error) {
		group.Go(func() error {
			return atIntervals(ctx, interval, func() error {
				if err := l.count(attempt()); errors.Is(err, errViolation) {
					return err
				}
				return nil
			})
		})
	}
	for _, p := range writePatterns {
		for i := range p.writers {
			prefix := fmt.Sprint(p.prefix, i, "/")
			keys := &serialLedger{prefix: prefix, keys: ledger.Keys{}, retained: &l.retained}
			l.ledgers = append(l.ledgers, keys)
			random := rand.New(rand.NewPCG(l.seed, uint64(len(l.ledgers))))
			group.Go(func() error { return l.runWriter(ctx, p, keys, random) })
			if p.cached {
				repeat(time.Second, func() error { return keys.watch(ctx, l.client) })
			}
		}
	}
	for range 2 {
		repeat(4*time.Second, func() error { return l.visit(ctx) })
	}
}

// count counts an attempt, and returns its error.
func (l *enduranceLoad) count(err error) error {
	if err == nil {
		l.served.Add(1)
	} else {
		l.failed.Add(1)
	}
	return err
}

// runWriter writes the keys of a ledger at the pattern's rate.
func (l *enduranceLoad) runWriter(ctx context.Context, p writePattern, keys *serialLedger, random *rand.Rand) error {
	write := func(key int, value []byte) error {
		// A write goes on after the end of ctx, because the ledger must know its result.
		return persist(l.client.Ctx(), func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, visitTimeout)
			defer cancel()
			return l.count(keys.write(ctx, l.client, fmt.Sprintf("%s%08d", keys.prefix, key), value))
		})
	}
	interval := time.Duration(float64(p.writers*p.bytes) / (p.share * l.megabytes * 1e6) * float64(time.Second))
	n := 0
	return atIntervals(ctx, interval, func() error {
		key, value, deleted := p.step(n, random)
		n++
		err := write(key, value)
		if err == nil && deleted >= 0 {
			err = write(deleted, nil)
		}
		if err == nil && p.cached && n%200 == 0 {
			err = persist(l.client.Ctx(), func(ctx context.Context) error {
				return l.count(keys.verify(ctx, l.client))
			})
		}
		return err
	})
}

// visit runs a client that connects, logs in, opens a session, and watches some keys while it holds a mutex. It leaves
// an event behind, which expires with its lease.
func (l *enduranceLoad) visit(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	client, err := l.deployment.connect(ctx, "app", l.deployment.Members...)
	if err != nil {
		return err
	}
	defer client.Close()
	session, err := concurrency.NewSession(client, concurrency.WithTTL(visitTTL))
	if err != nil {
		return err
	}
	defer session.Orphan()
	mutex := concurrency.NewMutex(session, "/mutex")
	if err := mutex.Lock(ctx); err != nil {
		return err
	}
	// A holder may lose its lease during a fault. So it writes and reads the key only while it is the owner.
	const holderKey = "/holder"
	n := int(l.visits.Add(1))
	event := clientv3.OpPut(string(kubeobject.Event.Key(n)), string(kubeobject.Event.Value(nil, n, 0)),
		clientv3.WithLease(session.Lease()))
	_, err = client.Txn(ctx).If(mutex.IsOwner()).Then(clientv3.OpPut(holderKey, mutex.Key()), event).Commit()
	if err != nil {
		return err
	}
	holding, release := context.WithTimeout(ctx, time.Second)
	defer release()
	if err := l.ledgers[n%len(l.ledgers)].watch(holding, client); errors.Is(err, errViolation) {
		return err
	}
	overwritten := clientv3.Compare(clientv3.Value(holderKey), "!=", mutex.Key())
	r, err := client.Txn(ctx).If(mutex.IsOwner(), overwritten).Commit()
	if err != nil {
		return err
	}
	if r.Succeeded {
		return fmt.Errorf("%w: another client has got the mutex while %s held it", errViolation, mutex.Key())
	}
	return mutex.Unlock(ctx)
}

// verify compares each member with the ledgers, after the clients have ended.
func (l *enduranceLoad) verify(ctx context.Context) error {
	select {
	case <-l.session.Done():
		return fmt.Errorf("%w: a session that was kept alive has ended", errViolation)
	default:
	}
	// Visits may fail during the run, so a mutex that stays locked would go unnoticed.
	if err := persist(ctx, func(context.Context) error { return l.visit(ctx) }); err != nil {
		return fmt.Errorf("get the mutex: %w", err)
	}
	for _, v := range l.deployment.Members {
		client, err := l.deployment.connect(ctx, "", v)
		if err != nil {
			return err
		}
		defer client.Close()
		for _, keys := range l.ledgers {
			if err := persist(ctx, func(ctx context.Context) error { return keys.verify(ctx, client) }); err != nil {
				return fmt.Errorf("%s: %w", v.Name, err)
			}
		}
	}
	return nil
}
