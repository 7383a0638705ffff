package node_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/cluster/node/nodetest"
	"holdfast/internal/cluster/transport"
)

// awaitSlot waits until the next of four moments between two ticks, which come at multiples of 100 ms. An answer to a
// heartbeat that meets a write would make the leader probe the follower's log with further messages.
func awaitSlot() {
	const slot = 25 * time.Millisecond
	time.Sleep(time.Until(time.Now().Truncate(slot).Add(slot + slot/2)))
}

// A write that shares its entry with no other costs three members at most seven messages and three syncs, as
// docs/performance.md says. Messages that are sent by time, and not for a write, do not count.
func TestCostOfOneWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var messages, syncs atomic.Int64
		countSyncs := errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData || op.Kind == errorfs.OpFileSyncTo {
				syncs.Add(1)
			}
			return nil
		})
		net, all := nodetest.StartClusterOn(t, 3, nodetest.DefaultTicks,
			func(m *nodetest.Member) vfs.FS { return errorfs.Wrap(m.Disk, countSyncs) })
		leader := nodetest.Leader(t, all)
		net.Mu.Lock()
		net.Mu.Lose = func(m transport.Message) bool {
			isHeartbeat := m.Raft.GetType() == raftpb.MsgHeartbeat || m.Raft.GetType() == raftpb.MsgHeartbeatResp
			if !isHeartbeat && m.Kind != transport.KindHealth && m.Kind != transport.KindDigest {
				messages.Add(1)
			}
			return false
		}
		net.Mu.Unlock()
		for _, m := range all {
			nodetest.Write(t, m, "first", "x")
			time.Sleep(time.Second)
			awaitSlot()
			messages.Store(0)
			syncs.Store(0)
			const writes = 50
			for i := range writes {
				nodetest.Write(t, m, fmt.Sprint("key", i), strings.Repeat("v", 100))
				awaitSlot()
			}
			sent, synced := messages.Load(), syncs.Load()
			t.Logf("%d writes, at the leader: %v; %d messages, %d syncs", writes, m == leader, sent, synced)
			// The lower bounds are those of a majority, and show that the test counts.
			if sent > 7*writes || synced > 3*writes || sent < 2*writes || synced < 2*writes {
				t.Error("that is not 2 to 7 messages and 2 or 3 syncs for each write")
			}
		}
	})
}
