package holdfasttest

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
)

// Client is a client with faults of its own, which other clients do not notice. It stands for the machine on which
// the code under test runs. Any goroutine may call its methods.
type Client struct {
	*clientv3.Client // is closed when the test ends

	network   *network
	name      string // its end of connections in network
	endpoints []string
	losing    atomic.Bool // LoseNextResponse waits for a write
}

// NewClient returns a new client that uses all members.
func (c *Cluster) NewClient() *Client {
	c.t.Helper()
	return newClient(c.t, c.network, c.endpoints...)
}

// NewClient returns a new client that uses only this member.
func (m *Member) NewClient() *Client {
	m.t.Helper()
	return newClient(m.t, m.network, m.Endpoint)
}

func newClient(t TB, n *network, endpoints ...string) *Client {
	t.Helper()
	c := &Client{network: n, endpoints: endpoints}
	c.name = fmt.Sprintf("client %p", c)
	client, err := clientv3.New(c.Config())
	check(t, "connect", err)
	c.Client = client
	t.Cleanup(func() {
		t.Helper()
		_ = client.Close()
		if c.losing.Load() {
			t.Fatalf("holdfasttest: LoseNextResponse had no effect, because no write of its client succeeded after it")
		}
	})
	return c
}

// Config returns the settings of c, for code that calls clientv3.New itself or needs a password. A client that is made
// from them shares the faults of c, and must be closed by its owner. Any field may be changed, but DialOptions may only
// be appended to.
func (c *Client) Config() clientv3.Config {
	// With these short pauses, the client soon notices the end of a fault.
	pause := backoff.Config{BaseDelay: 10 * time.Millisecond, Multiplier: 1.5, MaxDelay: 100 * time.Millisecond}
	return clientv3.Config{
		Endpoints: slices.Clone(c.endpoints),
		Logger:    zap.NewNop(),
		DialOptions: []grpc.DialOption{
			grpc.WithConnectParams(grpc.ConnectParams{Backoff: pause, MinConnectTimeout: timeout}),
			grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
				return c.network.dialGRPC(ctx, c.name, address)
			}),
			// A chained interceptor runs inside that of clientv3, which therefore retries as after a real loss.
			grpc.WithChainUnaryInterceptor(c.loseResponse),
			grpc.WithChainStreamInterceptor(openStream),
		},
	}
}

// DialContext opens a connection to a member, for an http.Transport. It also works in virtual time. Isolate applies to
// the connection, but LoseNextResponse does not.
func (c *Client) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	return c.network.dial(ctx, c.name, network, address)
}

// Isolate cuts the client off from all members, until Reconnect. Its connections break, so a write that is under way
// fails, and may or may not be applied. New calls wait for Reconnect or for the end of their context. Leases get no
// keep-alives, and expire.
func (c *Client) Isolate() { c.network.isolate(c.name) }

// Reconnect ends Isolate. Waiting calls go on, and watches get the events that they have missed.
func (c *Client) Reconnect() { c.network.reconnect(c.name) }
