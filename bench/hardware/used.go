package main

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
)

// usedSuffix asks for a cluster that has been in use, as in import@sd-card+used.
const usedSuffix = "+used"

// useBefore writes 400 MB, and removes them again. A server's files have then grown, and its log has been truncated.
// Without that, a heavy work shows whether a server has prepared its first files before the measurement or during it.
func useBefore(ctx context.Context, l *load) error {
	const key, valueBytes, puts = "/earlier", 1_000_000, 400 // a member keeps up to 256 MiB of log for the others
	clients, err := l.connectAll(ctx, 1)
	if err != nil {
		return err
	}
	return l.onFastDisks(func() error {
		const writers = 8 // they fill a long link
		var group errgroup.Group
		group.SetLimit(writers)
		for range puts {
			group.Go(func() error { return errorOf(clients[0].Put(ctx, key, incompressible(valueBytes))) })
		}
		if err := group.Wait(); err != nil {
			return err
		}
		deleted, err := clients[0].Delete(ctx, key)
		if err != nil {
			return err
		}
		if _, err := clients[0].Compact(ctx, deleted.Header.Revision, clientv3.WithCompactPhysical()); err != nil {
			return err
		}
		return settle(ctx, l.cluster)
	})
}
