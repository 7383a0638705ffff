package daemon_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/daemon/wiring"
	"holdfast/internal/testkit/fakedisk"
	"holdfast/internal/testkit/hardware"
	"holdfast/internal/testkit/membertest"
)

// wrongMember is a member in quarantine, on a disk that has much less room than its store takes.
type wrongMember struct {
	*membertest.Member
	c      *membertest.Cluster
	disk   *fakedisk.Disk
	values map[string]string
}

// startWrongMember starts three members with 4 MB of keys. One gets a wrong value, and its disk keeps free bytes.
func startWrongMember(t *testing.T, free int64) *wrongMember {
	c := membertest.NewCluster(t, 3, fmt.Sprint("--min-free-bytes=", tightReserve))
	for _, m := range c.Members {
		m.FS = fakedisk.New(fakedisk.Large)
		m.Options.Sizes = wiring.Sizes{
			SegmentBytes: tightReserve / 16, MemTableBytes: tightReserve / 16,
			FlushLogBytes: tightReserve / 4, LevelBytes: tightReserve / 4, KeepLogBytes: tightReserve,
		}
	}
	c.Start(c.Members...)
	w := &wrongMember{Member: c.Others(c.Leader())[0], c: c, values: map[string]string{}}
	w.disk = diskOf(w.Member)
	w.put(200)
	c.MustRead(c.Client(w.Member), "key000", w.values["key000"])
	w.Stop()
	corruptValue(t, w.FS, "key050")
	divergeStore(t, w.FS)
	c.Start(w.Member)
	w.put(1)
	alarmed(c, c.Leader(), w.ID())
	w.disk.Leave(free)
	return w
}

// put writes new keys through the other members.
func (w *wrongMember) put(keys int) {
	others := w.c.Client(w.c.Others(w.Member)...)
	for range keys {
		key := fmt.Sprintf("key%03d", len(w.values))
		w.values[key] = randomText(20_000)
		w.c.Put(others, key, w.values[key])
	}
}

func (w *wrongMember) repair() error { return repairCall(within(w.c.T), w.c.Client(w.Member)) }

// refuses reports whether the member refuses reads. If it does not, it must have the right values.
func (w *wrongMember) refuses() (refused bool) {
	w.c.T.Helper()
	through := w.c.Client(w.Member)
	w.c.Eventually("refuse or answer", func(ctx context.Context) error {
		r, err := through.Get(ctx, "key", clientv3.WithPrefix(), clientv3.WithSerializable())
		if refused = errors.Is(err, rpctypes.ErrCorrupt); refused {
			return nil
		} else if err != nil {
			return err
		}
		if len(r.Kvs) < 200 {
			w.c.T.Fatalf("it answers with %d keys", len(r.Kvs))
		}
		for _, kv := range r.Kvs {
			if string(kv.Value) != w.values[string(kv.Key)] {
				w.c.T.Fatalf("it answers with a wrong value of %s", kv.Key)
			}
		}
		return nil
	})
	return refused
}

// checkRepaired gives the member room. It must then serve all keys.
func (w *wrongMember) checkRepaired() {
	w.c.T.Helper()
	w.disk.Leave(fakedisk.Large)
	w.put(1)
	last := fmt.Sprintf("key%03d", len(w.values)-1)
	w.c.MustRead(w.c.Client(w.Member), last, w.values[last])
	if w.refuses() {
		w.c.T.Error("the member is still in quarantine")
	}
	alarmed(w.c, w.Member, 0)
}

// TestRepairOnAFullDisk checks that a repair needs no room for a second store, also if the member has stopped
// taking entries, and if its disk is still full afterwards.
func TestRepairOnAFullDisk(t *testing.T) {
	room := map[string]int64{"above the reserve": 2 * tightReserve, "within it": tightReserve * 3 / 4}
	for name, free := range room {
		membertest.RunVirtual(t, name, func(t *testing.T) {
			w := startWrongMember(t, free)
			time.Sleep(3 * time.Second)
			w.put(25)
			if err := w.repair(); err != nil {
				t.Fatal(err)
			}
			if w.disk.Refused(storeFiles) {
				t.Error("the repair has filled the disk")
			}
			w.checkRepaired()
		})
	}
}

// TestRepairWithoutRoomForOneStore checks that such a repair says what it needs. The member stays in quarantine across
// a restart, and is repaired once it has room.
func TestRepairWithoutRoomForOneStore(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		w := startWrongMember(t, tightReserve/2)
		time.Sleep(3 * time.Second)
		w.put(150)
		time.Sleep(3 * time.Second) // the member takes what it can of those
		// The keys take 7 MB now. The little that stays free is for the placeholder of the member's store.
		w.disk.Leave(tightReserve / 4)
		if err := w.repair(); err == nil || !strings.Contains(err.Error(), "it takes about") {
			t.Fatalf("the repair says: %v", err)
		}
		w.Kill()
		w.c.Start(w.Member)
		if !w.refuses() {
			t.Fatal("the member serves")
		}
		w.disk.Leave(fakedisk.Large)
		w.c.Eventually("repair", func(context.Context) error { return w.repair() })
		w.checkRepaired()
	})
}

// TestRepairWithoutRoomForDeletions checks a repair while another program holds the space that is set aside. It ends in
// a quiet cluster. In a busy one it says that the disk is too full, and does not wait in silence.
func TestRepairWithoutRoomForDeletions(t *testing.T) {
	for _, busy := range []bool{false, true} {
		membertest.RunVirtual(t, fmt.Sprint("busy=", busy), func(t *testing.T) {
			c := startWithDisks(t, "--min-free-bytes=1MiB")
			wrong, noise := c.Others(c.Leader())[0], rand.NewChaCha8([32]byte{})
			others := c.Client(c.Others(wrong)...)
			// Their deletion takes 4 MB, because the part of a key beyond 2 KiB counts four times.
			if err := putKeys(t, others, noise, 10_000, 0); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			wrong.Stop()
			divergeStore(t, wrong.FS)
			c.Start(wrong)
			c.Put(others, "after", "")
			alarmed(c, c.Leader(), wrong.ID())
			setRoom(3_500_000, wrong)
			if v := wrong.Node().Space.Verdict(); v.Remainder > -500_000 {
				t.Fatalf("the verdict is %+v", v)
			}
			repaired := make(chan error)
			through := c.Client(wrong)
			if busy {
				c.UnevenLinks(hardware.Latency{Min: 20 * time.Millisecond})
			}
			go func() { repaired <- repairCall(within(t), through) }()
			for ended := false; !ended; {
				select {
				case err := <-repaired:
					if ended = true; busy != (err != nil) || busy && !strings.Contains(err.Error(), "free at least") {
						t.Errorf("the repair says: %v", err)
					}
				case <-time.After(10 * time.Millisecond):
					if busy && wrong.Logs.FilterMessage("receiving a snapshot").Len() > 0 {
						c.Put(others, "busy", strings.Repeat("x", 300_000))
					}
				}
			}
		})
	}
}

// TestRepairKeepsKeysThatOthersMayLack checks that a repair deletes no keys while only one other member can show that
// it has them.
func TestRepairKeepsKeysThatOthersMayLack(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		w := startWrongMember(t, 2*tightReserve)
		away := w.c.Others(w.c.Leader(), w.Member)[0]
		away.Stop()
		err := w.repair()
		if err == nil || !strings.Contains(err.Error(), "can read theirs") || w.Node().Applied().LiveKeys < 200 {
			t.Fatalf("%d keys are left, and the repair says: %v", w.Node().Applied().LiveKeys, err)
		}
		w.c.Start(away)
		w.c.Eventually("repair", func(context.Context) error { return w.repair() })
		w.checkRepaired()
	})
}

// TestPowerCutsWhileRepairingAFullDisk restarts the member from the disks that power cuts between the steps of such
// a repair leave. It must refuse reads, and apply nothing to a store without keys.
func TestPowerCutsWhileRepairingAFullDisk(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		w := startWrongMember(t, 2*tightReserve)
		images := make(chan *fakedisk.Disk, 1000)
		w.Stop()
		w.disk.OnRename(func(name string) {
			if name == "data/QUARANTINE" || name == "data/STORE" {
				images <- w.disk.Cut(100*(len(images)%2), 1) // after the rename, all that was not synced survives
			}
		})
		w.c.Start(w.Member)
		w.c.Eventually("repair", func(context.Context) error { return w.repair() })
		if len(images) < 4 {
			t.Fatalf("the repair has replaced only %d files", len(images))
		}
		// The images lack what the member has promised since, so only one that cannot reach the others may use them.
		w.Stop()
		w.c.Isolate(w.Member)
		for range len(images) {
			w.FS = <-images
			diskOf(w.Member).Leave(fakedisk.Large)
			w.c.Start(w.Member)
			if !w.refuses() {
				t.Error("the member serves before its repair has ended")
			}
			if placeholder := w.Node().Applied().LiveKeys == 0; placeholder && !w.Node().Damaged() {
				t.Error("the member applies entries to a store without keys")
			}
			w.Stop()
		}
	})
}
