package holdfasttest

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"holdfast/internal/daemon"
	"holdfast/internal/testkit/memnet"
	"holdfast/internal/testkit/virtualtime"
	_ "holdfast/internal/testkit/virtualtime/clientwatch" // watches must not stop the clock
)

// The ports in memory lie below those that systems hand out as free. So a client that opens a real socket by mistake
// does not reach the member of another test.
const firstVirtualPort, virtualPorts = 24_000, 8_000

// portsOpened counts for the whole process, so that two clusters of a test have different endpoints and IDs.
var portsOpened atomic.Uint32

// enterVirtualTime prepares a test in a bubble of testing/synctest for a cluster. It returns sockets in memory, because
// virtual time stands still while a goroutine reads a real one.
func enterVirtualTime(t TB) sockets {
	// This cleanup is the cluster's first, so it runs after its clients and members have been closed.
	// The clock stops after the last cleanup. A goroutine that still waited for a timer would count as a deadlock.
	t.Cleanup(func() { time.Sleep(timeout) })

	host := memnet.New().Host("loopback")
	listen := func() (net.Listener, error) {
		return host.Listen("tcp", fmt.Sprint("127.0.0.1:", firstVirtualPort+portsOpened.Add(1)%virtualPorts))
	}
	return sockets{listen: listen, dial: host.Dial}
}

// checkVirtualTime refuses the settings with which a test in virtual time would hang.
func checkVirtualTime(c *daemon.Config) error {
	if !virtualtime.Active() {
		return nil
	}
	var setting string
	switch {
	case len(c.Follow) > 0:
		setting = "--follow"
	case c.EnableDistributedTracing:
		setting = "--enable-distributed-tracing"
	case strings.HasPrefix(c.Archive, "s3://"):
		setting = "--archive with a bucket"
	case slices.ContainsFunc(c.EncryptionKey, func(key string) bool { return strings.HasPrefix(key, "unix://") }):
		setting = "--encryption-key with a KMS plugin"
	default:
		return nil
	}
	return fmt.Errorf("%s needs a real socket, which stops virtual time: run this test outside of synctest", setting)
}
