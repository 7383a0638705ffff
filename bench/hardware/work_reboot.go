package main

import (
	"context"
	"errors"
	"syscall"
	"time"

	"holdfast/bench/kubeobject"
)

// manyPods stores 20,000 pods, half of them in two versions. A run of less than 10 s only tries the work out, and gets
// few pods.
func manyPods(ctx context.Context, l *load) (*controlPlane, error) {
	pods := 20_000
	if l.length < 10*time.Second {
		pods = kubePods
	}
	clients, err := l.connectAll(ctx, apiservers)
	if err != nil {
		return nil, err
	}
	p := &controlPlane{clients: clients, began: time.Now()}
	return p, l.onFastDisks(func() error {
		err := errors.Join(p.fill(ctx, kubeobject.Pod, pods/2), p.fill(ctx, kubeobject.Pod, pods))
		return errors.Join(err, settle(ctx, l.cluster))
	})
}

// reboot updates and reads pods all over a store, as soon as its members have started with empty page caches.
func reboot(ctx context.Context, l *load) (func(), error) {
	p, err := manyPods(ctx, l)
	if err != nil {
		return nil, err
	}
	for _, m := range l.cluster.Members {
		if err := errors.Join(m.Stop(syscall.SIGTERM), m.Device().Remount()); err != nil {
			return nil, err
		}
	}
	if err := l.cluster.Start(ctx); err != nil {
		return nil, err
	}
	if p.clients, err = l.connectAll(ctx, apiservers); err != nil { // the old ones wait before they connect again
		return nil, err
	}
	const stride = 7919 // a prime, so that successive requests are for pods that lie far apart
	update, pods := p.updater(kubeobject.Pod), len(p.revisions[kubeobject.Pod])
	updates := flow{time.Second / 100, func(n int) {
		l.request(ctx, "update pod", func(ctx context.Context) error { return update(ctx, n*stride) })
	}}
	gets := flow{time.Second / 50, func(n int) {
		key := string(kubeobject.Pod.Key((n*stride + pods/2) % pods))
		l.request(ctx, "get", func(ctx context.Context) error { return findKeys(ctx, p.clients[n%apiservers], 1, key) })
	}}
	return func() { l.pace(ctx, updates, gets) }, nil
}
