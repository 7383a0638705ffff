package holdfasttest_test

import (
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/client/v3/concurrency"

	"holdfast/holdfasttest"
)

// A lease of a minute expires, and the test does not wait for it. This example is a test, because synctest needs one.
func TestLeaseExpiresInVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := holdfasttest.StartCluster(t)
		holder := cluster.NewClient()
		session := must(concurrency.NewSession(holder.Client, concurrency.WithTTL(60)))
		exists := func() bool { return must(cluster.Client.TimeToLive(t.Context(), session.Lease())).TTL >= 0 }

		holder.Isolate()
		time.Sleep(59 * time.Second)
		if !exists() {
			t.Error("the lease has expired early")
		}
		time.Sleep(3 * time.Second)
		if exists() {
			t.Error("the lease has not expired")
		}
		<-session.Done()
	})
}
