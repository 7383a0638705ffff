package holdfasttest_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/client/v3/concurrency"

	"holdfast/holdfasttest"
)

// The manual advises to sleep for a second between a new session and a fault. Only then does it last for its TTL.
func TestSessionBeforeFirstKeepAlive(t *testing.T) {
	for pause, want := range map[time.Duration]time.Duration{0: 6 * time.Second, time.Second: time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			client := holdfasttest.Start(t).NewClient()
			session := must(concurrency.NewSession(client.Client, concurrency.WithTTL(60)))
			time.Sleep(pause)
			client.Isolate()
			began := time.Now()
			<-session.Done()
			if lasted := time.Since(began); (lasted - want).Abs() > time.Second {
				t.Errorf("after a pause of %v the session lasted %v, want about %v", pause, lasted, want)
			}
		})
	}
}

// The manual says that Lock and Campaign of an isolated client outlast their context, until Reconnect.
func TestWaitersOutlastTheirContext(t *testing.T) {
	for name, acquire := range map[string]func(context.Context, *concurrency.Session) error{
		"Lock": func(ctx context.Context, s *concurrency.Session) error {
			return concurrency.NewMutex(s, "name").Lock(ctx)
		},
		"Campaign": func(ctx context.Context, s *concurrency.Session) error {
			return concurrency.NewElection(s, "name").Campaign(ctx, "value")
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := holdfasttest.Start(t)
			if err := acquire(t.Context(), must(concurrency.NewSession(m.Client))); err != nil {
				t.Fatal(err)
			}
			client := m.NewClient()
			session := must(concurrency.NewSession(client.Client))
			const outage = 20 * time.Second
			time.AfterFunc(time.Second, client.Isolate)
			time.AfterFunc(time.Second+outage, client.Reconnect)

			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			began := time.Now()
			err := acquire(ctx, session)
			if took := time.Since(began); !errors.Is(err, context.DeadlineExceeded) || took < outage {
				t.Errorf("%s ends with %v after %v, want its deadline's error after the outage", name, err, took)
			}
		})
	}
}
