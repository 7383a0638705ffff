package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// The works of this file measure a light client while something else keeps the disk busy.

// lightClient returns the flow of a client that writes 40 small values a second.
func lightClient(ctx context.Context, l *load, client *clientv3.Client) flow {
	return flow{time.Second / 40, func(n int) {
		l.request(ctx, "light put", func(ctx context.Context) error {
			return errorOf(client.Put(ctx, fmt.Sprint("/light/", n%100), fmt.Sprintf("%0256d", n)))
		})
	}}
}

// besideWriters returns a work in which writers put new keys as fast as they can. The values do not compress.
func besideWriters(writers, valueBytes int) func(context.Context, *load) (func(), error) {
	return func(ctx context.Context, l *load) (func(), error) {
		clients, err := l.connectAll(ctx, 1+writers)
		if err != nil {
			return nil, err
		}
		return func() {
			var puts atomic.Int64
			var heavy sync.WaitGroup
			began := time.Now()
			for _, client := range clients[1:] {
				heavy.Go(func() {
					value := make([]byte, valueBytes)
					for time.Since(began) < l.length && ctx.Err() == nil {
						_, _ = rand.Read(value) // never fails
						_, err := client.Put(ctx, "/heavy/"+rand.Text(), string(value))
						if l.record("heavy put", err); err == nil {
							puts.Add(1)
						}
					}
				})
			}
			l.pace(ctx, lightClient(ctx, l, clients[0]))
			heavy.Wait()
			// The throughput is recorded as a time, so that it is judged like a latency.
			l.record("1,000 heavy puts", nil, 1000*time.Since(began)/time.Duration(max(puts.Load(), 1)))
		}, nil
	}
}

// A chore is what an operator does to a cluster now and then.
type chore func(context.Context, *clientv3.Client) error

// besideChore returns a work that does a chore once, on a store full of pods. The chore's own time is not judged.
func besideChore(kind string, do chore) func(context.Context, *load) (func(), error) {
	return func(ctx context.Context, l *load) (func(), error) {
		p, err := manyPods(ctx, l)
		if err != nil {
			return nil, err
		}
		operator, err := l.connectAll(ctx, 1)
		if err != nil {
			return nil, err
		}
		return func() {
			l.running.Go(func() { l.record(kind, do(ctx, operator[0])) })
			l.pace(ctx, lightClient(ctx, l, p.clients[0]))
		}, nil
	}
}

// saveSnapshot reads a snapshot, as an operator on another machine does.
func saveSnapshot(ctx context.Context, client *clientv3.Client) error {
	response, err := client.SnapshotWithVersion(ctx)
	if err != nil {
		return err
	}
	defer response.Snapshot.Close()
	return errorOf(io.Copy(io.Discard, response.Snapshot))
}

// defragment compacts the history and defragments the client's member.
func defragment(ctx context.Context, client *clientv3.Client) error {
	now, err := client.Get(ctx, "revision")
	if err != nil {
		return err
	}
	if _, err := client.Compact(ctx, now.Header.Revision, clientv3.WithCompactPhysical()); err != nil {
		return err
	}
	return errorOf(client.Defragment(ctx, client.Endpoints()[0]))
}
