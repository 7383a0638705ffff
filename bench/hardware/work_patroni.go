package main

import (
	"context"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// patroni is one PostgreSQL cluster with Patroni's default times. In each round a node renews its lease and publishes
// its position, and the primary also writes the cluster's status. All nodes watch. It uses gRPC; Patroni uses JSON.
func patroni(ctx context.Context, l *load) (func(), error) {
	const nodes, ttl, round, scope = 3, 30, 10 * time.Second, "/service/postgres/"
	clients, err := l.connectAll(ctx, nodes)
	if err != nil {
		return nil, err
	}
	var flows []flow
	for node, client := range clients {
		lease, err := client.Grant(ctx, ttl)
		if err != nil {
			return nil, err
		}
		cache := watch(ctx, client, scope)
		publish := func(key string, position int, options ...clientv3.OpOption) {
			l.request(ctx, "put and watch", func(ctx context.Context) error {
				value := fmt.Sprintf(`{"state":"running","timeline":1,"xlog_location":%d}`, position)
				r, err := client.Put(ctx, scope+key, value, options...)
				if err != nil {
					return err
				}
				return cache.await(ctx, r.Header.Revision)
			})
		}
		flows = append(flows, flow{round, func(n int) {
			l.request(ctx, "renew", func(ctx context.Context) error {
				return errorOf(client.KeepAliveOnce(ctx, lease.ID))
			})
			publish(fmt.Sprint("members/", node), n, clientv3.WithLease(lease.ID))
			if node == nodes-1 {
				publish("status", n)
			}
		}})
	}
	return func() { l.pace(ctx, flows...) }, nil
}
