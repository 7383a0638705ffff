package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"golang.org/x/sync/errgroup"
)

const (
	registryHosts     = 100
	registryServices  = 50
	registryInstances = 1000
	registryTTL       = 10 // seconds
)

// registry is service discovery. Each instance keeps a key alive with a session. Clients look services up, and short
// jobs come and go.
func registry(ctx context.Context, l *load) (func(), error) {
	hosts, err := l.connectAll(ctx, registryHosts)
	if err != nil {
		return nil, err
	}
	sessions, err := startInstances(ctx, hosts)
	if err != nil {
		return nil, err
	}
	lookUp := func(n int) {
		l.request(ctx, "look up", func(ctx context.Context) error {
			const want = registryInstances / registryServices
			return findKeys(ctx, hosts[n%registryHosts], want, servicePrefix(n), clientv3.WithPrefix())
		})
	}
	job := func(n int) {
		host, lease := hosts[n%registryHosts], clientv3.NoLease
		registered := l.request(ctx, "register", func(ctx context.Context) (err error) {
			lease, err = register(ctx, host, fmt.Sprint("/jobs/", n))
			return err
		})
		if registered {
			l.request(ctx, "leave", func(ctx context.Context) error { return errorOf(host.Revoke(ctx, lease)) })
		}
	}
	return func() {
		l.pace(ctx, flow{time.Second / 20, lookUp}, flow{time.Second, job})
		for _, session := range sessions {
			select {
			case <-session.Done():
				l.record("keep session", errors.New("a session has ended"))
			default:
				l.record("keep session", nil)
			}
		}
	}, nil
}

func servicePrefix(n int) string { return fmt.Sprintf("/services/%d/", n%registryServices) }

// startInstances spreads the sessions over the interval of their renewals, which is a third of the TTL.
func startInstances(ctx context.Context, hosts []*clientv3.Client) ([]*concurrency.Session, error) {
	sessions := make([]*concurrency.Session, registryInstances)
	var starting errgroup.Group
	for n := range sessions {
		starting.Go(func() error {
			sleep(ctx, time.Duration(n)*registryTTL*time.Second/3/registryInstances)
			host := hosts[n%len(hosts)]
			lease, err := register(ctx, host, fmt.Sprint(servicePrefix(n), n))
			if err == nil {
				sessions[n], err = concurrency.NewSession(host, concurrency.WithLease(lease))
			}
			return err
		})
	}
	return sessions, starting.Wait()
}

func register(ctx context.Context, host *clientv3.Client, key string) (clientv3.LeaseID, error) {
	lease, err := host.Grant(ctx, registryTTL)
	if err != nil {
		return clientv3.NoLease, err
	}
	return lease.ID, errorOf(host.Put(ctx, key, `{"Addr":"192.0.2.1:8080"}`, clientv3.WithLease(lease.ID)))
}
