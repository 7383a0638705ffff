package daemon_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cluster/leadertask"
	"holdfast/internal/feature/diagnose/doctor"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/storage/store"
	"holdfast/internal/testkit/fakedisk"
	"holdfast/internal/testkit/membertest"
)

// putKeys writes fifty keys that do not compress below "k", in one transaction.
func putKeys(t *testing.T, client *clientv3.Client, noise *rand.ChaCha8, length int, lease clientv3.LeaseID) error {
	puts := make([]clientv3.Op, 50)
	for i := range puts {
		key := make([]byte, length)
		_, _ = noise.Read(key) // it never fails
		puts[i] = clientv3.OpPut("k"+string(key), "", clientv3.WithLease(lease))
	}
	_, err := client.Txn(within(t)).Then(puts...).Commit()
	return err
}

func grantLease(t *testing.T, client *clientv3.Client, ttl int64) clientv3.LeaseID {
	t.Helper()
	r, err := client.Grant(within(t), ttl)
	if err != nil {
		t.Fatal(err)
	}
	return r.ID
}

func countKeys(t *testing.T, client *clientv3.Client, prefix string) int64 {
	t.Helper()
	r, err := client.Get(within(t), prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
	if err != nil {
		t.Fatal(err)
	}
	return r.Count
}

// statusFinds reports whether "status" has a finding.
func statusFinds(t *testing.T, client *clientv3.Client, id string) bool {
	t.Helper()
	o, err := holdfastpb.NewOverviewClient(client.ActiveConnection()).Get(within(t), &holdfastpb.OverviewRequest{})
	if err != nil {
		t.Fatal(err)
	}
	return slices.ContainsFunc(doctor.Summarize(o, nil).Findings, func(f doctor.Finding) bool { return f.ID == id })
}

// On a disk that keys have filled, one request deletes them all, however often the power fails meanwhile. The files
// never exceed the disk, and a compaction then ends the alarm.
func TestDeletionOfAllKeysFits(t *testing.T) {
	if testing.Short() {
		t.Skip("it deletes a disk full of keys four times")
	}
	for _, length := range []int{30, 400} {
		membertest.RunVirtual(t, fmt.Sprint("length ", length), func(t *testing.T) {
			m, noise := startTight(t), rand.NewChaCha8([32]byte{})
			m.disk.Leave(6 * tightReserve)
			lease := grantLease(t, m.client, 1e6)
			for refusals := 0; refusals < 3; time.Sleep(10 * time.Millisecond) {
				if err := putKeys(t, m.client, noise, length, lease); errors.Is(err, rpctypes.ErrNoSpace) {
					refusals++
					time.Sleep(5 * time.Second) // merges may free some
				} else {
					m.check(err)
				}
			}
			m.startOn(m.disk) // flushes the store
			var image atomic.Pointer[fakedisk.Disk]
			// Each power cut comes when three quarters of the keys are deleted. The next start deletes them again.
			keys := m.member.Node().Applied().LiveKeys
			for attempt := range 4 {
				disk := m.disk
				if attempt > 0 {
					disk = image.Swap(nil)
				}
				spills := int64(0)
				m.spilled = func() {
					if spills++; spills == keys*int64(3*length+70)/(tightReserve/16)*3/4 {
						image.Store(disk.Cut(0, 0))
					}
				}
				m.startOn(disk)
				if attempt == 0 {
					_, err := m.client.Revoke(within(t), lease)
					m.check(err)
				}
				time.Sleep(5 * time.Second)
				if leastFree := disk.LeastFree(); leastFree < tightReserve/8 || image.Load() == nil {
					t.Fatalf("attempt %d left %d bytes free, and spilled %d times", attempt, leastFree, spills)
				}
			}
			if left := countKeys(t, m.client, "k"); left != 0 {
				t.Fatalf("%d of %d keys are left", left, keys)
			}
			revision := int64(m.member.Node().KV().Revision())
			_, err := m.client.Compact(within(t), revision, clientv3.WithCompactPhysical())
			m.check(err)
			m.check(m.defragment())
			untilAccepted(t, m.client)
		})
	}
}

// If another program has taken the space, a large lease ends only when there is room again, and a small one ends on
// time. That holds for the disk of every member that the cluster needs, and not for one that it can do without.
func TestExpiryIsPostponed(t *testing.T) {
	for _, full := range []string{"all", "followers", "one follower"} {
		membertest.RunVirtual(t, full, func(t *testing.T) {
			c := startWithDisks(t, "--min-free-bytes=1MiB")
			leader, noise := c.Leader(), rand.NewChaCha8([32]byte{})
			client := c.Client(leader)
			large, small := grantLease(t, client, 20), grantLease(t, client, 20)
			for range 4 {
				if err := putKeys(t, client, noise, 2000, large); err != nil {
					t.Fatal(err)
				}
			}
			if _, err := client.Put(within(t), "lock", "", clientv3.WithLease(small)); err != nil {
				t.Fatal(err)
			}
			members := map[string][]*membertest.Member{
				"all": c.Members, "followers": c.Others(leader), "one follower": c.Others(leader)[:1],
			}[full]
			setRoom(500_000, members...)
			time.Sleep(40 * time.Second)
			postponed := full != "one follower"
			if (countKeys(t, client, "k") == 200) != postponed || countKeys(t, client, "lock") != 0 {
				t.Errorf("%d keys and %d locks are left", countKeys(t, client, "k"), countKeys(t, client, "lock"))
			}
			if statusFinds(t, client, "expiry-postponed") != postponed || !statusFinds(t, client, "no-room-to-delete") {
				t.Errorf("status says %+v", verdictAt(c, leader))
			}
			if keys := members[0].Node().Applied().LiveKeys; keys < 200 {
				t.Errorf("a member without room has deleted all but %d keys", keys)
			}
			setRoom(ampleRoom, members...)
			if countKeys(t, client, "k") != 0 || statusFinds(t, client, "expiry-postponed") {
				t.Errorf("with room, %d keys are left", countKeys(t, client, "k"))
			}
		})
	}
}

// A store of an older release keeps that release's threshold, also across restarts, until its disk has once had room
// for the deletions. From then on the new threshold holds (space.P3).
func TestUpgradeRefusesNoWrite(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		const reserve, tooLittle = 1 << 20, 1<<20 + 500_000
		c := startOnGaugedDisks(membertest.NewCluster(t, 1, "--min-free-bytes=1MiB"))
		m := c.Members[0]
		client := c.Client(m)
		noise := rand.NewChaCha8([32]byte{})
		for range 4 { // their deletion takes 1 MB
			if err := putKeys(t, client, noise, 2000, 0); err != nil {
				t.Fatal(err)
			}
		}
		restart := func() {
			m.Stop()
			c.Start(m)
			time.Sleep(leadertask.NoSpaceClearDelay + 5*time.Second)
		}
		setRoom(tooLittle, m)
		expectPuts(c, m, 1, rpctypes.ErrNoSpace)
		forget := func(db *store.DB) error { return db.Delete(store.LocalKey("key-sizes"), pebble.NoSync) }
		if err := m.Node().WithStore(forget); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			restart()
			expectPuts(c, m, 3, nil)
			warned := m.Logs.FilterMessageSnippet("lacks the room to delete all keys").Len()
			if warned != 1 || !statusFinds(t, client, "no-room-to-delete") {
				t.Errorf("the log has %d warnings, and status says %+v", warned, verdictAt(c, m))
			}
		}
		setRoom(3*reserve, m)
		if statusFinds(t, client, "no-room-to-delete") {
			t.Error("status still warns")
		}
		// During the alarm, the allowance would admit an update of a key that exists.
		if _, err := client.Delete(within(t), "key0"); err != nil {
			t.Fatal(err)
		}
		setRoom(tooLittle, m)
		expectPuts(c, m, 1, rpctypes.ErrNoSpace)
		restart()
		expectPuts(c, m, 1, rpctypes.ErrNoSpace)
	})
}

// A member that was left behind catches up only with the keys that it could delete again, also once the others have too
// little room to do without it. The deletion then succeeds without it, and ends the alarm.
func TestCatchingUpLeavesRoomForDeletions(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		const room = 2 << 20
		c := startWithDisks(t)
		leader, noise := c.Leader(), rand.NewChaCha8([32]byte{})
		full, client := c.Others(leader)[0], c.Client(leader)
		setRoom(room, full)
		for range 12 {
			if err := putKeys(t, client, noise, 2000, 0); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		setRoom(littleRoom, c.Others(full)...)
		time.Sleep(30 * time.Second)
		if v := full.Node().Space.Verdict(); v.SetAside > room || len(leader.Node().Alarms()) == 0 {
			t.Fatalf("the verdict is %+v, and the alarms are %v", v, leader.Node().Alarms())
		}
		if _, err := client.Delete(within(t), "k", clientv3.WithPrefix()); err != nil {
			t.Fatal(err)
		}
		setRoom(ampleRoom, c.Others(full)...)
		time.Sleep(10 * time.Second)
		expectPuts(c, leader, 1, nil)
		setRoom(ampleRoom, full)
		expectPuts(c, full, 1, nil)
	})
}
