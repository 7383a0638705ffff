package main

import (
	"context"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// locks is many clients that each lock rarely, such as cron jobs. So the server has never seen the connection of a
// client before, and nobody else wants its lock.
func locks(ctx context.Context, l *load) (func(), error) {
	return func() { l.pace(ctx, flow{time.Second / 60, func(n int) { lockOnce(ctx, l, n) }}) }, nil
}

func lockOnce(ctx context.Context, l *load, n int) {
	client, err := l.connect(n)
	if err != nil {
		l.record("open session", err, requestTimeout)
		return
	}
	defer client.Close()
	var session *concurrency.Session
	opened := l.request(ctx, "open session", func(ctx context.Context) (err error) {
		session, err = openSession(ctx, client)
		return err
	})
	if !opened {
		return
	}
	l.request(ctx, "lock", concurrency.NewMutex(session, fmt.Sprint("/locks/", n)).TryLock)
	l.request(ctx, "close session", func(ctx context.Context) error {
		return errorOf(client.Revoke(ctx, session.Lease()))
	})
}

// openSession returns a session that outlives ctx, and ends with its client.
func openSession(ctx context.Context, client *clientv3.Client) (*concurrency.Session, error) {
	lease, err := client.Grant(ctx, 60)
	if err != nil {
		return nil, err
	}
	return concurrency.NewSession(client, concurrency.WithLease(lease.ID))
}
