package node_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/cluster/leadertask"
	"holdfast/internal/cluster/node"
	"holdfast/internal/cluster/node/nodetest"
	"holdfast/internal/cluster/transport"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
	"holdfast/internal/testkit/fakedisk"
	"holdfast/internal/testkit/wait"
)

// attended creates a cluster whose members raise and clear their alarms.
func attended(t *testing.T, n int, change func(*node.Config)) []*seat {
	_, all := seats(t, n, change)
	var rooms sync.Map // by node, because each life of a member begins anew
	nodetest.RunPeriodically(t, all, func(ctx context.Context, n *node.Node) {
		room, _ := rooms.LoadOrStore(n, &leadertask.SpaceAlarm{Node: n})
		if c, due := room.(*leadertask.SpaceAlarm).AlarmDue(); due {
			nodetest.Propose(ctx, n, c)
		}
	})
	return all
}

// A member without disk space that has stopped does not keep the others from writing.
func TestNoRoomAndGone(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := attended(t, 3, nodetest.DefaultTicks)
		first := leader(t, all)
		full, second := others(all, first)[0], others(all, first)[1]
		fill := func() { // one full member alone would be dispensable, and raise no alarm
			full.SpareFailed(errors.New("the disk is full"))
			second.SpareFailed(errors.New("the disk is full"))
		}
		fill()
		wait.For(t, "both alarms stand", func() bool { return len(first.Alarms()) == 2 && first.CheckSpace(1) != nil })
		full.Kill()
		second.SpareReady()
		time.Sleep(10 * time.Minute)
		if err := first.CheckSpace(1); err != nil {
			t.Errorf("two of three have room, the third is gone for ten minutes: %v, %v", err, first.Alarms())
		}
		full.Start()
		level(t, all) // a starting log makes its spare, which would clear the failure
		fill()
		wait.For(t, "the alarm stands again", func() bool { return first.CheckSpace(1) != nil })
		full.SpareReady()
		second.SpareReady()
		time.Sleep(2 * leadertask.NoSpaceClearDelay)
		wait.For(t, "and goes", func() bool { return first.CheckSpace(1) == nil })
	})
}

// The alarm of a removed member is cleared.
func TestAlarmOfTheRemoved(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := attended(t, 3, nodetest.DefaultTicks)
		first := leader(t, all)
		gone := others(all, first)[0]
		_, err := first.ChangeMembers(t.Context(), command.MemberChange{Steps: []command.MemberStep{{Op: command.RemoveMember, ID: gone.ID.Member}}})
		check(t, err)
		a := command.Alarm{Action: command.AlarmRaise, Member: gone.ID.Member, Type: command.AlarmNoSpace}
		_, err = first.Propose(t.Context(), command.Command{Kind: command.KindAlarm, AuthRevision: command.ByMember, Payload: command.AppendAlarm(nil, &a)})
		check(t, err)
		time.Sleep(5 * time.Minute)
		if slices.Contains(first.Replica.Machine().Alarms(), machine.Alarm{Member: gone.ID.Member, Type: command.AlarmNoSpace}) {
			t.Error("writes are refused for want of room on a member that is gone:", first.CheckSpace(1))
		}
	})
}

// stalledSender is a network on which a snapshot is being sent for ever.
type stalledSender struct{ *end }

func (stalledSender) SendSnapshot(transport.Source) {}

// The log that is kept for a member that is receiving a snapshot does not fill the disk.
func TestKeptLogLeavesRoom(t *testing.T) {
	if testing.Short() {
		t.Skip("it writes 19 MB")
	}
	bubble(t, func(t *testing.T) {
		var all []*seat
		var refused atomic.Int64
		_, all = seatsOn(t, 3, func(c *node.Config) {
			c.Settings.CatchUpEntries, c.KeepLogBytes, c.MinFreeBytes = 10, 64<<10, 2<<20
			c.Transport = stalledSender{c.Transport.(*end)}
		}, func(s *seat) vfs.FS {
			s.LevelBytes = 512 << 10 // so that merges fit into their room
			return fakedisk.Over(s.Disk, 29<<20)
		})
		first := leader(t, all)
		away := others(all, first)[0]
		check(t, away.Stop())
		noise := rand.NewChaCha8([32]byte{})
		put := func(i int) {
			if first.CheckSpace(1) != nil {
				refused.Add(1)
				time.Sleep(100 * time.Millisecond)
				return
			}
			value := make([]byte, 100<<10)
			_, _ = noise.Read(value) // it never fails
			write(t, first, fmt.Sprint(i), string(value))
			time.Sleep(50 * time.Millisecond)
		}
		for i := range 110 { // 11 of 29 MiB
			put(i)
		}
		away.Start()
		for i := range 80 {
			put(i % 10)
		}
		if refused.Load() != 0 {
			t.Errorf("writes were refused %d times", refused.Load())
		}
	})
}

// A leader without disk space refuses forwarded commands that grow the store, and accepts those
// that free space.
func TestLeaderWithholds(t *testing.T) {
	bubble(t, func(t *testing.T) {
		_, all := seats(t, 3, nil)
		first := leader(t, all)
		other := others(all, first)[0]
		write(t, other, "k", "v")
		first.SpareFailed(errors.New("the disk is full"))
		if _, err := other.Propose(t.Context(), put("k", "w")); !errors.Is(err, node.ErrNoSpace) {
			t.Errorf("a put through a member that has room: %v", err)
		}
		txn := command.Txn{Success: []command.Op{{Put: &command.Put{Key: []byte("k")}}}}
		if _, err := other.Propose(t.Context(), command.Command{Kind: command.KindTxn, Payload: command.AppendTxn(nil, &txn)}); !errors.Is(err, node.ErrNoSpace) {
			t.Errorf("a transaction that puts: %v", err)
		}
		d := command.DeleteRange{Interval: command.NewInterval([]byte("k"), nil)}
		if _, err := other.Propose(t.Context(), command.Command{Kind: command.KindDelete, Payload: command.AppendDeleteRange(nil, &d)}); err != nil {
			t.Errorf("a deletion: %v", err)
		}
	})
}

// A member without a leader also refuses writes when its disk is full. The alarm is listed after
// the cluster has recorded it, and from then on every member refuses.
func TestNoRoomWithoutLeader(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var disk *fakedisk.Disk
		all := attended(t, 3, func(c *node.Config) {
			if c.Identity.Incarnation == 1 {
				disk = fakedisk.Over(c.FS, fakedisk.Large)
				c.FS, c.MinFreeBytes = disk, 1000
			}
		})
		leader(t, all)
		full, other := all[0], all[1]
		check(t, full.CheckSpace(1))
		other.Kill()
		all[2].Kill()
		disk.Show(999)
		time.Sleep(30 * time.Second)
		if err := full.CheckSpace(1); !errors.Is(err, node.ErrNoSpace) || len(full.Alarms()) != 0 {
			t.Errorf("alone and without room: %v, alarms %v", err, full.Alarms())
		}
		other.Start()
		wait.For(t, "the alarm", func() bool {
			full.AwaitAlarm(t.Context())
			return len(full.Alarms()) == 1
		})
		wait.For(t, "the alarm on another member", func() bool { return len(other.Alarms()) == 1 })
		if err := other.CheckSpace(1); !errors.Is(err, node.ErrNoSpace) {
			t.Errorf("the alarm stands, and another member says %v", err)
		}
		disk.Show(1 << 20)
		wait.For(t, "room everywhere", func() bool { return full.CheckSpace(1) == nil && other.CheckSpace(1) == nil })
	})
}
