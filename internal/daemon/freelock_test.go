package daemon_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/daemon/wiring"
	"holdfast/internal/testkit/membertest"
)

// lockTxn returns the transaction with which concurrency.Mutex queues for a lock.
func lockTxn(name string) clientv3.Op {
	key, owner := name+"/me", clientv3.OpGet(name+"/", clientv3.WithFirstCreate()...)
	return clientv3.OpTxn([]clientv3.Cmp{clientv3.Compare(clientv3.CreateRevision(key), "=", 0)},
		[]clientv3.Op{clientv3.OpPut(key, ""), owner}, []clientv3.Op{clientv3.OpGet(key), owner})
}

// timeOnNewConnections sends writes at an interval, each on its own connection. It returns their sorted latencies.
func timeOnNewConnections(t *testing.T, m *membertest.Member, count int, interval time.Duration,
	write func(i int) clientv3.Op) []time.Duration {
	took := make([]time.Duration, count)
	var failed atomic.Int64
	var calls sync.WaitGroup
	for i := range count {
		client := membertest.Client(t, membertest.Endpoints(m)...)
		calls.Go(func() {
			defer client.Close()
			began := time.Now()
			if _, err := client.Do(t.Context(), write(i)); err != nil {
				failed.Add(1)
			}
			took[i] = time.Since(began)
		})
		time.Sleep(interval)
	}
	if calls.Wait(); failed.Load() > 0 {
		t.Errorf("%d of %d writes have failed", failed.Load(), count)
	}
	slices.Sort(took)
	return took
}

// startOnUnevenDisk starts a single member. Its n-th sync after the start takes syncTime(n).
func startOnUnevenDisk(t *testing.T, syncTime func(n uint64) time.Duration) *membertest.Member {
	c := membertest.NewCluster(t, 1, defaultTimeouts...)
	m := c.Members[0]
	var uneven atomic.Bool
	var syncs atomic.Uint64
	m.Options.Sizes = wiring.Sizes{SegmentBytes: 256 << 10, MemTableBytes: 1 << 20} // only the log syncs
	m.FS = errorfs.Wrap(m.FS, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSyncData && uneven.Load() {
			time.Sleep(syncTime(syncs.Add(1)))
		}
		return nil
	}))
	c.Start(m)
	time.Sleep(time.Second)
	uneven.Store(true)
	t.Cleanup(func() { uneven.Store(false) })
	return m
}

// On a disk with uneven syncs, free locks take as long as puts.
func TestFreeLocksOnUnevenDisk(t *testing.T) {
	const ms, writes = time.Millisecond, 375
	for name, scene := range map[string]struct {
		interval time.Duration
		syncTime func(n uint64) time.Duration
	}{
		"every second sync is slow": {time.Second / 15, func(n uint64) time.Duration {
			return ms + time.Duration(n%2)*500*ms
		}},
		"5 to 150 ms": {time.Second / 60, func(n uint64) time.Duration {
			return time.Duration(5+rand.NewPCG(n, 1).Uint64()%146) * ms
		}},
	} {
		if leftOut(name, "5 to 150 ms") {
			continue
		}
		membertest.RunVirtual(t, name, func(t *testing.T) {
			puts := timeOnNewConnections(t, startOnUnevenDisk(t, scene.syncTime), writes, scene.interval,
				func(i int) clientv3.Op { return clientv3.OpPut(fmt.Sprint(i), "") })
			locks := timeOnNewConnections(t, startOnUnevenDisk(t, scene.syncTime), writes, scene.interval,
				func(i int) clientv3.Op { return lockTxn(fmt.Sprint(i)) })
			for which, i := range map[string]int{"median": writes / 2, "slowest": writes - 1} {
				t.Logf("the %s lock took %v, and the %[1]s put %[3]v", which, locks[i], puts[i])
				if locks[i] >= puts[i]*5/4 {
					t.Errorf("the %s lock is too slow", which)
				}
			}
		})
	}
}

// Over a long link, a burst of free locks takes the round trips of one write.
func TestFreeLocksOverLongLink(t *testing.T) {
	const roundTrip = 140 * time.Millisecond
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.StartCluster(t, 3)
		for _, from := range c.Members {
			for _, to := range c.Others(from) {
				c.Net.Delay(from.Host, to.Host, roundTrip/2)
			}
		}
		leader := c.Leader()
		for hops, m := range []*membertest.Member{leader, c.Others(leader)[0]} {
			time.Sleep(time.Second)
			took := timeOnNewConnections(t, m, 50, 0,
				func(i int) clientv3.Op { return lockTxn(fmt.Sprint(m.Name, "-", i)) })
			// A follower may gather the last commands for 20 ms.
			if trips := float64(slices.Max(took)) / float64(roundTrip); trips > float64(hops)+1.3 {
				t.Errorf("%d hops from the leader, the locks took %.1f round trips", hops, trips)
			}
		}
	})
}
