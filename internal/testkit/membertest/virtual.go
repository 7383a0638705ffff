package membertest

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"holdfast/internal/testkit/memnet"
	"holdfast/internal/testkit/servertest"
	_ "holdfast/internal/testkit/virtualtime/clientwatch" // watches must not stop the clock
)

// Virtual is memnet.Virtual: it runs test in virtual time, with a network in memory.
func Virtual(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	// A snapshot leaves channels of this bubble in a sync.Pool of Pebble, and their use by another test would end the
	// process. Two collections empty the pool.
	defer runtime.GC()
	defer runtime.GC()
	memnet.Virtual(t, test)
}

// RunVirtual runs test as a subtest in Virtual.
func RunVirtual(t *testing.T, name string, test func(t *testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { Virtual(t, test) })
}

// Network returns the network of a test in Virtual, and nil for another test.
func Network(t testing.TB) *memnet.Network { return memnet.Of(t) }

// ClientHost returns the host of all clients of a test in Virtual.
func ClientHost(t testing.TB) *memnet.Host { return Network(t).Host(memnet.TestHost) }

// Dialer returns the function with which the clients of a test open connections.
func Dialer(t testing.TB) func(ctx context.Context, network, address string) (net.Conn, error) {
	return memnet.Dialer(t)
}

// DialOption makes a gRPC client use the network of the test.
func DialOption(t testing.TB) grpc.DialOption {
	if Network(t) == nil {
		return grpc.EmptyDialOption{}
	}
	dial := Dialer(t)
	return grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) { return dial(ctx, "tcp", address) })
}

// Connect returns a client with the given settings on the network of the test, and closes it when the
// test ends. It adds no other option, so the client behaves as that of an application does.
func Connect(t testing.TB, c clientv3.Config) (*clientv3.Client, error) {
	if c.Logger == nil {
		c.Logger = zap.NewNop()
	}
	c.DialOptions = append([]grpc.DialOption{DialOption(t)}, c.DialOptions...)
	client, err := clientv3.New(c)
	if err == nil {
		t.Cleanup(func() { _ = client.Close() })
	}
	return client, err
}

// Client returns a client of the endpoints that connects again after short pauses.
func Client(t testing.TB, endpoints ...string) *clientv3.Client {
	t.Helper()
	pause := backoff.Config{BaseDelay: 10 * time.Millisecond, Multiplier: 1.5, MaxDelay: 100 * time.Millisecond}
	client, err := Connect(t, clientv3.Config{Endpoints: endpoints,
		DialOptions: []grpc.DialOption{grpc.WithConnectParams(grpc.ConnectParams{Backoff: pause, MinConnectTimeout: 5 * time.Second})}})
	if err != nil {
		t.Fatal(err)
	}
	return client
}

// HTTP returns an HTTP client on the network of the test. secure may be nil.
func HTTP(t testing.TB, secure *tls.Config) *http.Client {
	return &http.Client{Transport: &http.Transport{DialContext: Dialer(t), TLSClientConfig: secure, DisableKeepAlives: true}, Timeout: servertest.WaitTimeout}
}

// Get requests a URL, and returns the status and the body. After an error they are 0 and its text.
func Get(t testing.TB, url string) (status int, body string) {
	r, err := HTTP(t, nil).Get(url)
	if err != nil {
		return 0, err.Error()
	}
	defer r.Body.Close()
	content, err := io.ReadAll(r.Body)
	if err != nil {
		return 0, err.Error()
	}
	return r.StatusCode, strings.TrimSpace(string(content))
}
