package main

import (
	"context"
	"fmt"
	"time"
)

// sequential is one client that writes a key and reads it back, as fast as it can. Like most clients of a cluster, it
// uses a follower.
func sequential(ctx context.Context, l *load) (func(), error) {
	clients, err := l.connectAll(ctx, 2)
	if err != nil {
		return nil, err
	}
	client := clients[1]
	return func() {
		for n, began := 0, time.Now(); time.Since(began) < l.length && ctx.Err() == nil; n++ {
			key, value := fmt.Sprint("/settings/", n), fmt.Sprintf("%0256d", n)
			if l.request(ctx, "put", func(ctx context.Context) error { return errorOf(client.Put(ctx, key, value)) }) {
				l.request(ctx, "get", func(ctx context.Context) error { return findKeys(ctx, client, 1, key) })
			}
		}
	}, nil
}
