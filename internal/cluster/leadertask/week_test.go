package leadertask

import (
	"context"
	"flag"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"holdfast/internal/cluster/node"
	"holdfast/internal/cluster/node/nodetest"
	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/event"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/testkit/fakedisk"
)

var days = flag.Int("days", 2, "how many days the leak of TestDefaultClusterRunsForEver lasts")

// rareTicks makes a week of polling cheap.
type rareTicks struct{ clock.Clock }

const rareTick = 2 * time.Minute

func (c rareTicks) NewTicker(d time.Duration) clock.Timer { return c.Clock.NewTicker(max(d, rareTick)) }

// A leak that would fill the disk in a day has every write accepted, and the last hour always stays (K6).
// Beside a client that compacts by itself, as kube-apiserver does, a shortage causes no compaction.
func TestDefaultClusterRunsForEver(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	const reserve, diskBytes = 1 << 20, 8 << 20
	const step, stepsPerHour = 20 * time.Minute, 3
	for name, x := range map[string]struct {
		hours          int
		clientCompacts bool
	}{"leak": {*days * 24, false}, "kubernetes": {6, true}} {
		synctest.Test(t, func(t *testing.T) {
			var disk *fakedisk.Disk
			_, all := nodetest.StartClusterOn(t, 1, func(c *node.Config) {
				c.Clock, c.MinFreeBytes, c.FlushLogBytes = rareTicks{clock.System()}, reserve, reserve/4
				c.Settings.HeartbeatInterval, c.Settings.ElectionTimeout = rareTick, 10*rareTick
				c.Settings.AutoCompactionRetention = "0" // the default
			}, func(m *nodetest.Member) vfs.FS {
				disk, m.LevelBytes = fakedisk.Over(m.Disk, diskBytes), reserve/4
				return disk
			})
			m := nodetest.Leader(t, all)
			compactions := 0
			rules := Retention{Unset: true, Events: func(event.Event) { compactions++ }}
			ctx, cancel := context.WithCancel(t.Context())
			var running sync.WaitGroup
			running.Go(func() { Tasks{m.Node, zap.NewNop(), m.Clock}.Compactor(rules).Run(ctx) })
			defer running.Wait()
			defer cancel()

			value, noise := make([]byte, diskBytes/24/stepsPerHour), rand.NewChaCha8([32]byte{})
			var revisions []ident.Revision
			for i := range x.hours * stepsPerHour {
				_, _ = noise.Read(value) // it cannot fail
				revisions = append(revisions, nodetest.Write(t, m, "leak", string(value)).Revision)
				if x.clientCompacts && i > 0 {
					payload := command.AppendCompaction(nil, &command.Compaction{Revision: revisions[i-1]})
					nodetest.Propose(ctx, m.Node, command.Command{Kind: command.KindCompact, Payload: payload})
					disk.Take(m.SpareDiskBytes() + reserve/4)
				}
				time.Sleep(step)
				compacted, hourAgo := m.Applied().Compacted, revisions[max(i+1-stepsPerHour, 0)]
				if v := m.Space.Verdict(); v.DiskFull || compacted > hourAgo && !x.clientCompacts {
					t.Fatalf("%s, revision %d: compacted to %d; %s", name, revisions[i], compacted, v.Reason())
				}
			}
			cancel()
			running.Wait()
			if x.clientCompacts && compactions > 0 || !x.clientCompacts && (compactions < *days || compactions > 7**days) {
				t.Errorf("%s: %d compactions", name, compactions)
			}
		})
	}
}
