package grpcproxy

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/client/v3/naming/endpoints"
	"go.uber.org/zap"

	"holdfast/internal/lib/throttle"
)

// clusterServer lists the proxies as the members, so that clients that sync their endpoints stay
// with the proxies.
type clusterServer struct {
	pb.UnimplementedClusterServer
	p      *Proxy
	cancel context.CancelFunc
	group  sync.WaitGroup

	mu      sync.Mutex
	proxies map[string]endpoints.Endpoint
}

// registerRetryInterval is the pause before a failed registration is tried again.
const registerRetryInterval = time.Second

func newClusterServer(p *Proxy) *clusterServer {
	ctx, cancel := context.WithCancel(p.client.Ctx())
	c := &clusterServer{p: p, cancel: cancel, proxies: map[string]endpoints.Endpoint{}}
	if p.o.AdvertiseURL == "" || p.o.ResolverPrefix == "" {
		return c
	}
	c.group.Go(func() { c.retryLoop(ctx, "register this proxy", c.register) })
	c.group.Go(func() { c.retryLoop(ctx, "watch the other proxies", c.watchProxies) })
	return c
}

func (c *clusterServer) close() {
	c.cancel()
	c.group.Wait()
}

// retryLoop repeats do until ctx ends, whether it fails or not.
func (c *clusterServer) retryLoop(ctx context.Context, what string, do func(context.Context) error) {
	for ctx.Err() == nil {
		if err := do(ctx); err != nil && ctx.Err() == nil {
			c.p.o.Logger.Warn("failed to "+what+"; trying again", zap.String("prefix", c.p.o.ResolverPrefix), zap.Error(err))
		}
		throttle.Sleep(ctx, registerRetryInterval)
	}
}

// register announces this proxy to the others by a key under a lease. It returns when the lease has ended.
func (c *clusterServer) register(ctx context.Context) error {
	session, err := concurrency.NewSession(c.p.client, concurrency.WithTTL(c.p.o.ResolverTTL), concurrency.WithContext(ctx))
	if err != nil {
		return err
	}
	defer func() {
		// ctx may have ended. Close revokes the lease with a context of its own.
		if err := session.Close(); err != nil {
			c.p.o.Logger.Warn("this proxy stays registered until its lease expires", zap.Error(err))
		}
	}()
	manager, err := endpoints.NewManager(c.p.client, c.p.o.ResolverPrefix)
	if err != nil {
		return err
	}
	url := c.p.o.AdvertiseURL
	metadata, _ := json.Marshal(proxyMetadata{Name: hostName()}) // cannot fail for a struct with a string
	self := endpoints.Endpoint{Addr: url, Metadata: string(metadata)}
	if err := manager.AddEndpoint(ctx, c.p.o.ResolverPrefix+"/"+url, self, clientv3.WithLease(session.Lease())); err != nil {
		return err
	}
	c.p.o.Logger.Info("registered session with lease", zap.String("addr", url), zap.Int("lease-ttl", c.p.o.ResolverTTL))
	select {
	case <-session.Done():
		return fmt.Errorf("the lease has expired")
	case <-ctx.Done():
		return nil
	}
}

// watchProxies maintains the list of proxies. It returns when the watch has ended.
func (c *clusterServer) watchProxies(ctx context.Context) error {
	manager, err := endpoints.NewManager(c.p.client, c.p.o.ResolverPrefix)
	if err != nil {
		return err
	}
	updates, err := manager.NewWatchChannel(ctx)
	if err != nil {
		return err
	}
	first := true
	for list := range updates {
		c.mu.Lock()
		if first { // a new watch begins with all proxies
			clear(c.proxies)
			first = false
		}
		for _, u := range list {
			if u.Op == endpoints.Add {
				c.proxies[u.Key] = u.Endpoint
			} else {
				delete(c.proxies, u.Key)
			}
		}
		c.mu.Unlock()
	}
	return fmt.Errorf("the watch has ended")
}

// proxyMetadata is the metadata of a registered proxy, in etcd's format.
type proxyMetadata struct {
	Name string `json:"name"`
}

func hostName() string {
	name, _ := os.Hostname() // a proxy may have no name
	return name
}

// MemberList returns the registered proxies, or only this one if none is registered.
func (c *clusterServer) MemberList(context.Context, *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	response := &pb.MemberListResponse{}
	for _, key := range slices.Sorted(maps.Keys(c.proxies)) {
		var metadata proxyMetadata
		_ = json.Unmarshal(fmt.Append(nil, c.proxies[key].Metadata), &metadata) // an unreadable name is omitted
		response.Members = append(response.Members, &pb.Member{Name: metadata.Name, ClientURLs: []string{c.proxies[key].Addr}})
	}
	if len(response.Members) == 0 {
		response.Members = []*pb.Member{{Name: hostName(), ClientURLs: []string{c.p.o.AdvertiseURL}}}
	}
	return response, nil
}
