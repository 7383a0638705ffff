package main

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/bench/kubeobject"
)

const (
	apiservers = 3
	kubeNodes  = 100
	kubePods   = 300
	kubePage   = 50
)

// A controlPlane is the apiservers of a small Kubernetes cluster. They take turns.
type controlPlane struct {
	clients    []*clientv3.Client
	watchers   []*watcher
	revisions  [kubeobject.Kinds][]atomic.Int64 // the last known one of each object
	eventLease clientv3.LeaseID
	began      time.Time
}

// kubernetes is a cluster of 100 nodes in which little happens.
func kubernetes(ctx context.Context, l *load) (func(), error) {
	clients, err := l.connectAll(ctx, apiservers)
	if err != nil {
		return nil, err
	}
	lease, err := clients[0].Grant(ctx, 2*3600)
	if err != nil {
		return nil, err
	}
	p := &controlPlane{clients: clients, eventLease: lease.ID, began: time.Now()}
	if err := p.fill(ctx, kubeobject.Lease, kubeNodes); err != nil {
		return nil, err
	}
	if err := p.fill(ctx, kubeobject.Pod, kubePods); err != nil {
		return nil, err
	}
	for _, client := range clients {
		p.watchers = append(p.watchers, watch(ctx, client, "/registry/"))
	}
	requests := func(kind string, perSecond time.Duration, do func(context.Context, int) error) flow {
		return flow{time.Second / perSecond, func(n int) {
			l.request(ctx, kind, func(ctx context.Context) error { return do(ctx, n) })
		}}
	}
	return func() {
		l.pace(ctx,
			requests("update lease", kubeNodes/10, p.updater(kubeobject.Lease)),
			requests("update pod", 5, p.updater(kubeobject.Pod)),
			requests("create and watch", 4, p.createEvent),
			requests("get", 10, p.get),
			requests("list", 1, p.list))
	}, nil
}

func (p *controlPlane) put(kind kubeobject.Kind, n int, options ...clientv3.OpOption) clientv3.Op {
	return clientv3.OpPut(string(kind.Key(n)), string(kind.Value(nil, n, time.Since(p.began))), options...)
}

func (p *controlPlane) fill(ctx context.Context, kind kubeobject.Kind, count int) error {
	var puts []clientv3.Op
	for n := range count {
		puts = append(puts, p.put(kind, n))
	}
	p.revisions[kind] = make([]atomic.Int64, count)
	n := 0
	for part := range slices.Chunk(puts, kubePage) {
		r, err := p.clients[0].Txn(ctx).Then(part...).Commit()
		if err != nil {
			return err
		}
		for range part {
			p.revisions[kind][n].Store(r.Header.Revision)
			n++
		}
	}
	return nil
}

// updater returns the n-th update of a kind. Like an apiserver, it tries again after a conflict.
func (p *controlPlane) updater(kind kubeobject.Kind) func(context.Context, int) error {
	return func(ctx context.Context, n int) error {
		object := n % len(p.revisions[kind])
		key, known := string(kind.Key(object)), &p.revisions[kind][object]
		for {
			r, err := p.clients[n%apiservers].Txn(ctx).
				If(clientv3.Compare(clientv3.ModRevision(key), "=", known.Load())).
				Then(p.put(kind, object)).Else(clientv3.OpGet(key)).Commit()
			if err != nil {
				return err
			}
			if r.Succeeded {
				known.Store(r.Header.Revision)
				return nil
			}
			found := r.Responses[0].GetResponseRange().Kvs
			if len(found) == 0 {
				return fmt.Errorf("%s is lost", key)
			}
			known.Store(found[0].ModRevision)
		}
	}
}

// createEvent ends when the next apiserver has seen the event.
func (p *controlPlane) createEvent(ctx context.Context, n int) error {
	key := string(kubeobject.Event.Key(n))
	r, err := p.clients[n%apiservers].Txn(ctx).
		If(clientv3.Compare(clientv3.ModRevision(key), "=", 0)).
		Then(p.put(kubeobject.Event, n, clientv3.WithLease(p.eventLease))).Commit()
	if err != nil {
		return err
	}
	if !r.Succeeded {
		return fmt.Errorf("%s exists before it was created", key)
	}
	return p.watchers[(n+1)%apiservers].await(ctx, r.Header.Revision)
}

func (p *controlPlane) get(ctx context.Context, n int) error {
	return findKeys(ctx, p.clients[n%apiservers], 1, string(kubeobject.Pod.Key(n%kubePods)))
}

func (p *controlPlane) list(ctx context.Context, n int) error {
	return findKeys(ctx, p.clients[n%apiservers], kubePage, kubeobject.Pod.Prefix(),
		clientv3.WithPrefix(), clientv3.WithLimit(kubePage))
}
