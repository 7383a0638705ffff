package daemon_test

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"holdfast/internal/cluster/health"
	"holdfast/internal/daemon/wiring"
	"holdfast/internal/testkit/fakedisk"
	"holdfast/internal/testkit/membertest"
)

// Amounts of free space. The reserve is 256 MiB.
const ampleRoom, littleRoom, noRoom = 1 << 40, 400 << 20, 10 << 20

// setRoom sets the free space of members of startWithDisks, and waits until the cluster has acted on it.
func setRoom(free int64, members ...*membertest.Member) {
	for _, m := range members {
		diskOf(m).Show(free)
	}
	time.Sleep(3 * time.Second)
}

func startWithDisks(t *testing.T, flags ...string) *membertest.Cluster {
	return startOnGaugedDisks(membertest.NewCluster(t, 3, append(flags, defaultTimeouts...)...))
}

func startOnGaugedDisks(c *membertest.Cluster) *membertest.Cluster {
	for _, m := range c.Members {
		m.FS = fakedisk.Over(m.FS, fakedisk.Large)
	}
	setRoom(ampleRoom, c.Members...)
	c.Start(c.Members...)
	time.Sleep(3 * time.Second)
	return c
}

// expectPuts checks the result of puts at a member, and that there is an alarm only if they are refused.
func expectPuts(c *membertest.Cluster, at *membertest.Member, count int, want error) {
	c.T.Helper()
	client := c.Client(at)
	for i := range count {
		if err := putWithin(client, time.Second, fmt.Sprint("key", i), 10_000); !errors.Is(err, want) || (len(at.Node().Alarms()) == 0) != (want == nil) {
			c.T.Fatalf("put %d: %v, want %v; alarms: %v", i, err, want, at.Node().Alarms())
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// TestOneFullDisk fills the disk of the leader. Writes must go on without it, also across its restart. The alarm must
// stand exactly while the others have little room, or are no majority.
func TestOneFullDisk(t *testing.T) {
	for name, kept := range map[string]string{"from the log": "5000", "from a snapshot": "1"} {
		membertest.RunVirtual(t, name, func(t *testing.T) {
			c := startWithDisks(t, "--snapshot-catchup-entries="+kept)
			full := c.Leader()
			setRoom(noRoom, full)
			leader := c.Leader()
			third := c.Others(full, leader)[0]
			expectPuts(c, full, 100, nil) // an eighth of its free space is for further entries
			expectPuts(c, third, 70, nil)
			last := full.Node().Replica.Log().LastIndex()
			expectPuts(c, third, 40, nil)
			full.Kill()
			c.Start(full)
			expectPuts(c, third, 60, nil)
			if now := full.Node().Replica.Log().LastIndex(); now != last || healthOf(full).Fault != health.DiskFull {
				t.Fatalf("the log of the full member went from %d to %d; it has %+v", last, now, healthOf(full))
			}
			if v := verdictAt(c, leader); v.Finding != "member-disk-full" || !strings.Contains(v.Sentence, full.Name) {
				t.Errorf("status says %+v", v)
			}

			leader.Kill()
			time.Sleep(8 * time.Second)
			expectPuts(c, third, 1, rpctypes.ErrNoSpace)
			if got := full.Logs.FilterMessage("receiving a snapshot").Len() > 0; got != (kept == "1") {
				t.Errorf("a snapshot was sent: %v", got)
			}
			if v := verdictAt(c, third); v.Finding != "alarm-no-space" || strings.Contains(v.Next, "compaction") {
				t.Errorf("status says %+v", v)
			}
			c.Start(leader)
			time.Sleep(2 * time.Second)
			expectPuts(c, third, 1, nil)

			setRoom(littleRoom, third)
			expectPuts(c, third, 1, rpctypes.ErrNoSpace)
			setRoom(ampleRoom, third)
			expectPuts(c, third, 1, nil)
			setRoom(ampleRoom, full)
			expectPuts(c, full, 1, nil)
			c.MustRead(c.Client(full), "key59", strings.Repeat("x", 10_000))
		})
	}
}

// TestFullMemberKeepsItsReserve needs a full member for the quorum after it has missed more than fits. It must vote, but
// take and acknowledge the entries only when it has room.
func TestFullMemberKeepsItsReserve(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := startWithDisks(t)
		leader := c.Leader()
		full, third := c.Others(leader)[0], c.Others(leader)[1]
		setRoom(1000, full)
		expectPuts(c, leader, 70, nil)
		leader.Kill()
		time.Sleep(8 * time.Second)
		if behind := third.Node().Replica.Log().LastIndex() - full.Node().Replica.Log().LastIndex(); behind < 10 || c.Leader() != third {
			t.Errorf("the full member is %d entries behind, and %s leads", behind, c.Leader().Name)
		}
		if putWithin(c.Client(third), time.Second, "key", 1) == nil {
			t.Error("a write was acknowledged without a majority")
		}
		setRoom(ampleRoom, full)
		expectPuts(c, full, 1, nil)
	})
}

// TestRoomForDeletionsYieldsToTheQuorum lets a member miss more keys than it could delete. It keeps its room for
// deletions while the others are a quorum, also after a restart and if they have little room. Without one of them, it
// uses that room, and "status" warns (space.P5).
func TestRoomForDeletionsYieldsToTheQuorum(t *testing.T) {
	for _, absent := range []bool{false, true} {
		membertest.RunVirtual(t, fmt.Sprint("absent=", absent), func(t *testing.T) {
			const keys = 600 // their deletion takes 3 MB
			// The full member lacks more of this reserve than any store takes. So it never gives up its store for
			// a smaller one, which would free no space on a disk that shows a fixed figure.
			c := startWithDisks(t, "--min-free-bytes=8MiB")
			leader, noise := c.Leader(), rand.NewChaCha8([32]byte{})
			full, third, client := c.Others(leader)[0], c.Others(leader)[1], c.Client(leader)
			for i := range keys / 50 {
				if i == 6 {
					setRoom(2_500_000, full)
					if absent {
						full.Kill()
					}
				}
				if err := putKeys(t, client, noise, 2000, 0); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Second)
			}
			setRoom(20_000_000, leader, third)
			if !absent {
				full.Kill()
			}
			c.Start(full)
			time.Sleep(15 * time.Second)
			if v := full.Node().Space.Verdict(); v.Remainder < 0 || len(leader.Node().Alarms()) == 0 {
				t.Fatalf("the verdict is %+v, and the alarms are %v", v, leader.Node().Alarms())
			}
			if state := healthOf(full); state.Fault != health.DiskFull || !state.TurnsAway {
				t.Errorf("the member keeps its clients: %+v", state)
			}
			third.Kill()
			time.Sleep(15 * time.Second)
			if got := countKeys(t, client, "k"); got != keys || !statusFinds(t, client, "no-room-to-delete") {
				t.Errorf("there are %d keys, and status says %+v", got, verdictAt(c, leader))
			}
		})
	}
}

// TestFullMemberCatchesUpBySnapshot needs a full member for the quorum. The entries that it has missed do not fit on its
// disk, but the store does.
func TestFullMemberCatchesUpBySnapshot(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := startWithDisks(t)
		leader := c.Leader()
		full, third := c.Others(leader)[0], c.Others(leader)[1]
		setRoom(noRoom, full)
		client, value := c.Client(leader), strings.Repeat("x", 200_000)
		for range 40 {
			c.Put(client, "key", value)
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(3 * time.Second)
		leader.Kill()
		time.Sleep(8 * time.Second)
		c.MustRead(c.Client(third), "key", value)
	})
}

// TestFullMemberOfAQuietCluster checks that no call fails at the moment when the leader's disk fills, and that a watch
// goes on there.
func TestFullMemberOfAQuietCluster(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := startWithDisks(t)
		full := c.Leader()
		client := c.Client(full)
		watch := client.Watch(t.Context(), "quiet")
		diskOf(full).Show(1000)
		for range 300 {
			c.Put(client, "busy", "")
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(70 * time.Second)
		c.Put(client, "quiet", "changed")
		if r := <-watch; len(r.Events) != 1 || c.Leader() == full || verdictAt(c, full).Finding != "member-disk-full" {
			t.Errorf("the watch gets %+v; status says %+v", r, verdictAt(c, full))
		}
	})
}

// sizelessDisk is a real file system that reports a size of 0. A member on a fake disk would make no snapshots.
type sizelessDisk struct{ vfs.FS }

func (sizelessDisk) GetDiskUsage(string) (vfs.DiskUsage, error) { return vfs.DiskUsage{}, nil }
func (d sizelessDisk) Unwrap() vfs.FS                           { return d.FS }

// TestDiskWithoutSize checks that such a file system does not count as full.
func TestDiskWithoutSize(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.NewCluster(t, 1, "--data-dir="+t.TempDir())
		c.Members[0].FS = sizelessDisk{vfs.Default}
		c.Start(c.Members...)
		expectPuts(c, c.Members[0], 30, nil)
		snapshot, err := c.Client(c.Members...).Snapshot(t.Context())
		if err == nil {
			_, err = io.Copy(io.Discard, snapshot)
		}
		if err != nil {
			t.Errorf("a snapshot fails: %v", err)
		}
	})
}

// TestNoInodes lets another program take all inodes of a real file system. The member must refuse writes, outlast the
// time of its next flush, and go on when inodes are free.
func TestNoInodes(t *testing.T) {
	dir := t.TempDir()
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "size=300m,nr_inodes=200", "tmpfs", dir).CombinedOutput(); err != nil {
		t.Skipf("a small file system cannot be mounted here (root can): %v: %s", err, out)
	}
	t.Cleanup(func() { _ = exec.Command("umount", "-l", dir).Run() })
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.NewCluster(t, 1, "--data-dir="+dir+"/data")
		m := c.Members[0]
		m.FS, m.Options.Sizes = vfs.Default, wiring.Sizes{}
		c.Start(m)
		client := c.Client(m)
		c.Put(client, "there", "x")
		err := os.Mkdir(dir+"/other", 0o700)
		for i := 0; err == nil; i++ {
			err = os.WriteFile(fmt.Sprint(dir, "/other/", i), nil, 0o600)
		}
		time.Sleep(2 * time.Second)
		holdsWhatIsSafe(t, client)
		time.Sleep(m.Node().FlushInterval + 5*time.Second)
		if why := m.Node().NoSpaceReason(); !strings.Contains(why, "inodes") || m.Err() != nil {
			t.Fatalf("the reason is %q, and the failure %v", why, m.Err())
		}
		if err := os.RemoveAll(dir + "/other"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		expectPuts(c, m, 1, nil)
	})
}
