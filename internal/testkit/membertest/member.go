// Package membertest runs members and clusters in the process of a test: package daemon with the real
// transport and server, and clients of clientv3. Package servertest starts separate processes. It
// must not import this package, because packages that daemon imports use it in their tests.
//
// Within Virtual, everything that this package starts for the test uses a network in memory and the
// virtual time of testing/synctest. A timeout then costs no real time, and a test may assert how long
// something takes. Outside of Virtual, the same calls use the loopback interface and the real clock.
// That is for tests with a program that opens its own sockets, such as a command or --follow.
//
//	membertest.Virtual(t, func(t *testing.T) {
//		c := membertest.StartCluster(t, 3)
//		old := c.Leader()
//		c.Isolate(old)
//		c.Put(c.Client(c.Others(old)...), "key", "value")
//	})
//
// Virtual time moves only while every goroutine waits for a channel, a condition or a timer. So a test
// hangs if a goroutine waits for a mutex whose holder waits for the network or for a stalled disk.
// Virtual then ends the process and prints that goroutine.
package membertest

import (
	"context"
	"net/url"
	"path/filepath"
	"testing"

	"holdfast/internal/daemon"
	"holdfast/internal/daemon/wiring"
	"holdfast/internal/testkit/servertest"
)

// SmallFiles are small segments and memtables, so that a short test often rotates and truncates the
// log and flushes the store.
var SmallFiles = wiring.Sizes{SegmentBytes: 32 << 10, MemTableBytes: 256 << 10, FlushLogBytes: 48 << 10}

// Settings returns the configuration of a member on free ports.
func Settings() daemon.Config {
	c := daemon.DefaultConfig()
	c.DataDir = "data"
	c.ListenClientURLs = []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}
	c.ListenPeerURLs = []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}} // the id of the member does not depend on the port
	c.BlockCacheBytes = 4 << 20
	return c
}

// Try starts a single member and returns the error of the start. The member is closed at the end of
// the test, unless the test has closed it.
func Try(t testing.TB, c daemon.Config, o daemon.Options) (*daemon.Member, error) {
	ctx, cancel := context.WithTimeout(context.Background(), servertest.WaitTimeout)
	defer cancel()
	if n := Network(t); n != nil {
		host := n.Host(c.Name)
		o.Env.Listen, o.Env.Dial = host.Listen, host.Dial
	}
	m, err := daemon.Start(ctx, c, o)
	if err == nil {
		t.Cleanup(func() { _ = m.Close() })
	}
	return m, err
}

// Start is like Try, but fails the test if the member does not start.
func Start(t testing.TB, c daemon.Config, o daemon.Options) *daemon.Member {
	t.Helper()
	m, err := Try(t, c, o)
	if err != nil {
		t.Fatalf("start: %v", err)
	}
	return m
}

// StartOnDisk is like Start, but stores the files in a temporary directory of the test.
func StartOnDisk(t testing.TB, c daemon.Config) *daemon.Member {
	t.Helper()
	c.DataDir = filepath.Join(t.TempDir(), "data")
	return Start(t, c, daemon.Options{})
}
