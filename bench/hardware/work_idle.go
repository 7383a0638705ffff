package main

import "context"

// idle leaves the cluster alone, so the costs are those of its timers and of the messages between its members. One
// write before and one read after show that it works. They are checks, because a single latency says nothing.
func idle(ctx context.Context, l *load) (func(), error) {
	clients, err := l.connectAll(ctx, 1)
	if err != nil {
		return nil, err
	}
	return func() {
		l.record("put", errorOf(clients[0].Put(ctx, "/idle", "value")))
		sleep(ctx, l.length)
		l.record("get", findKeys(ctx, clients[0], 1, "/idle"))
	}, nil
}
