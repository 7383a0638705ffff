package main

import (
	"context"
	"fmt"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// A watcher knows the revisions whose events a watch has delivered.
type watcher struct{ arrivals sync.Map }

// watch watches a prefix until ctx ends.
func watch(ctx context.Context, client *clientv3.Client, prefix string) *watcher {
	w, responses := &watcher{}, client.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithPrevKV())
	go func() {
		var last int64
		for response := range responses {
			for _, event := range response.Events {
				if event.Kv.ModRevision > last {
					last = event.Kv.ModRevision
					close(w.arrival(last))
				}
			}
		}
	}()
	return w
}

func (w *watcher) arrival(revision int64) chan struct{} {
	arrived, _ := w.arrivals.LoadOrStore(revision, make(chan struct{}))
	return arrived.(chan struct{})
}

// await waits for the event of a revision.
func (w *watcher) await(ctx context.Context, revision int64) error {
	select {
	case <-w.arrival(revision):
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for the event of revision %d: %w", revision, ctx.Err())
	}
}
