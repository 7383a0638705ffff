package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// These works show what long links cost.

// incompressible returns a value of this size.
func incompressible(size int) string {
	value := make([]byte, size)
	rand.Read(value)
	return string(value)
}

// bulk returns a work that loads about 30 MB through a follower again and again.
func bulk(valueBytes, parallel int) func(context.Context, *load) (func(), error) {
	putsOfWriter := int(math.Round(30e6 / float64(valueBytes*parallel)))
	return func(ctx context.Context, l *load) (func(), error) {
		clients, err := l.connectAll(ctx, 2)
		if err != nil {
			return nil, err
		}
		loadOnce := func() error {
			var writers sync.WaitGroup
			errs := make([]error, parallel)
			for w := range errs {
				writers.Go(func() {
					for n := 0; n < putsOfWriter && errs[w] == nil; n++ {
						_, errs[w] = clients[1].Put(ctx, fmt.Sprint("/bulk/", w, "/", n), incompressible(valueBytes))
					}
				})
			}
			writers.Wait()
			return errors.Join(errs...)
		}
		return func() {
			for began := time.Now(); time.Since(began) < l.length && ctx.Err() == nil; {
				start := time.Now()
				err := loadOnce()
				l.record("30 MB", err, time.Since(start))
				last := fmt.Sprint("/bulk/0/", putsOfWriter-1)
				l.record("last key", findKeys(ctx, clients[0], 1, last, clientv3.WithKeysOnly()))
			}
		}, nil
	}
}

// farClient writes values of 100 kB to the leader from another site, and reads them back.
func farClient(ctx context.Context, l *load) (func(), error) {
	l.members[0].DialOptions = l.members[len(l.members)-1].DialOptions
	clients, err := l.connectAll(ctx, 1)
	if err != nil {
		return nil, err
	}
	client := clients[0]
	return func() {
		for began := time.Now(); time.Since(began) < l.length && ctx.Err() == nil; {
			value := incompressible(100_000)
			if l.request(ctx, "put", func(ctx context.Context) error { return errorOf(client.Put(ctx, "k", value)) }) {
				l.request(ctx, "get", func(ctx context.Context) error { return findKeys(ctx, client, 1, "k") })
			}
		}
	}, nil
}

// readers sends 300 linearizable reads a second to the leader, and as many to a follower.
func readers(ctx context.Context, l *load) (func(), error) {
	clients, err := l.connectAll(ctx, 2)
	if err != nil {
		return nil, err
	}
	reads := func(kind string, client *clientv3.Client) flow {
		return flow{time.Second / 300, func(int) {
			l.request(ctx, kind, func(ctx context.Context) error { return findKeys(ctx, client, 1, "k") })
		}}
	}
	run := func() { l.pace(ctx, reads("get at leader", clients[0]), reads("get at follower", clients[1])) }
	return run, errorOf(clients[0].Put(ctx, "k", "v"))
}
