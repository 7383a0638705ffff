package daemon_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"holdfast/internal/testkit/membertest"
)

// Beside a quarantined member, clientv3 is served by its other endpoints. Without any, it soon gets etcd's error.
func TestQuarantineSendsClientsAway(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.StartCluster(t, 3, defaultTimeouts...)
		bad := c.Others(c.Leader())[0]
		bad.Stop()
		divergeStore(t, bad.FS)
		c.Start(bad)
		c.Put(c.Client(c.Leader()), "key", "")
		alarmed(c, bad, bad.ID())
		calls := map[string]func(context.Context, *clientv3.Client) error{
			"put": func(ctx context.Context, client *clientv3.Client) error {
				_, err := client.Put(ctx, "key", "")
				return err
			},
			"serializable get": func(ctx context.Context, client *clientv3.Client) error {
				_, err := client.Get(ctx, "key", clientv3.WithSerializable())
				return err
			},
			"watch": func(ctx context.Context, client *clientv3.Client) error {
				ctx, cancel := context.WithCancel(ctx)
				defer time.Sleep(200 * time.Millisecond)
				defer cancel()
				r := <-client.Watch(ctx, "key", clientv3.WithRev(1))
				return r.Err()
			},
			"session": func(_ context.Context, client *clientv3.Client) error {
				s, err := concurrency.NewSession(client, concurrency.WithTTL(3))
				if err != nil {
					return err
				}
				time.Sleep(4 * time.Second)
				return s.Close()
			},
		}
		all, one := c.Client(c.Members...), c.Client(bad)
		for name, call := range calls {
			for i, began := 0, time.Now(); i < 6 || time.Since(began) < 2*time.Second; i++ {
				if err := call(t.Context(), all); err != nil {
					t.Fatalf("%s %d with all endpoints: %v", name, i, err)
				}
			}
			began := time.Now()
			if err := call(t.Context(), one); !errors.Is(err, rpctypes.ErrCorrupt) || time.Since(began) > time.Second {
				t.Errorf("%s with one endpoint, after %v: %v", name, time.Since(began), err)
			}
		}
	})
}

// Without a quorum, watches are created again ever more rarely, and they get the first event afterwards.
func TestWatchesBackOffWithoutQuorum(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		const watches = 20
		c := membertest.StartCluster(t, 3, defaultTimeouts...)
		last := c.Members[0]
		client := c.Client(last)
		var served atomic.Int64
		for i := range watches {
			events := client.Watch(t.Context(), "key", clientv3.WithRange(fmt.Sprint("kez", i)))
			go func() { served.Add(int64(len((<-events).Events))) }()
		}
		for _, m := range c.Others(last) {
			m.Kill()
		}
		moves := 0
		for before, began := watches, time.Now(); time.Since(began) < time.Minute; time.Sleep(100 * time.Millisecond) {
			now := int(last.Node().Watch().Counts().Watchers)
			if now == 0 && before > 0 {
				moves++
			}
			before = now
		}
		if moves == 0 || moves > 4 {
			t.Errorf("the watches were sent away %d times in a minute", moves)
		}
		c.Start(c.Others(last)...)
		c.Put(client, "key", "")
		if time.Sleep(time.Second); served.Load() != watches {
			t.Errorf("%d watches have got the event", served.Load())
		}
	})
}
