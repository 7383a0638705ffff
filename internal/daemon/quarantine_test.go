package daemon_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/types/known/emptypb"

	"holdfast/internal/storage/datadir"
	"holdfast/internal/storage/store"
	"holdfast/internal/testkit/membertest"
	"holdfast/internal/testkit/servertest"
)

// divergeStore changes a counter in the store of a stopped member, so that its state differs from the
// others'.
func divergeStore(t *testing.T, fs vfs.FS) {
	t.Helper()
	divergeStoreAt(t, fs, "data")
}

func divergeStoreAt(t *testing.T, fs vfs.FS, path string) {
	t.Helper()
	dir, err := datadir.Open(fs, path, datadir.Options{})
	if err != nil {
		t.Fatal(err)
	}
	db, err := store.Open(fs, dir.StoreDir(), dir.Identity(), store.Options{})
	if err != nil {
		t.Fatal(err)
	}
	a, err := db.Applied()
	if err != nil {
		t.Fatal(err)
	}
	a.LiveKeys++
	a.LiveBytes++
	if err := errors.Join(db.Set(store.AppliedKey(), store.EncodeApplied(a), pebble.NoSync), db.Close(true), dir.Close()); err != nil {
		t.Fatal(err)
	}
}

// alarmed waits until a member lists the alarm CORRUPT for this id, or none if it is 0.
func alarmed(c *membertest.Cluster, m *membertest.Member, id uint64) {
	c.T.Helper()
	client := c.Client(m)
	c.Eventually("list the alarm", func(ctx context.Context) error {
		r, err := client.AlarmList(ctx)
		if err != nil {
			return err
		}
		found := uint64(0)
		for _, a := range r.Alarms {
			if a.Alarm == etcdserverpb.AlarmType_CORRUPT {
				found = a.MemberID
			}
		}
		if found != id {
			return fmt.Errorf("the alarms are %v", r.Alarms)
		}
		return nil
	})
}

func repairCall(ctx context.Context, c *clientv3.Client) error {
	return c.ActiveConnection().Invoke(ctx, "/holdfast.v1.Cluster/Repair", &emptypb.Empty{}, &emptypb.Empty{})
}

// TestQuarantine checks a member whose state differs. Within two seconds of the next entry, it must
// refuse reads and writes, end its watches and raise an alarm. This must continue after a restart,
// while the others serve clients. After a repair, its reads, watches and hash must be the same as
// the others'.
func TestQuarantine(t *testing.T) {
	for _, leading := range []bool{false, true} {
		membertest.RunVirtual(t, fmt.Sprintf("leading=%v", leading), func(t *testing.T) {
			c := membertest.NewCluster(t, 3)
			c.Start(c.Members...)
			all := c.Client(c.Members...)
			for i := range 50 {
				c.Put(all, fmt.Sprint("key", i), strings.Repeat("v", 100))
			}
			bad := c.Others(c.Leader())[0]
			bad.Stop()
			divergeStore(t, bad.FS)
			c.Start(bad)
			if leading {
				c.Eventually("let it lead", func(ctx context.Context) error {
					_, err := c.Client(c.Leader()).MoveLeader(ctx, bad.ID())
					if c.Leader() == bad {
						return nil
					}
					return errors.Join(err, errors.New("another leads"))
				})
			}
			through, id := c.Client(bad), bad.ID()
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()
			watch := through.Watch(clientv3.WithRequireLeader(ctx), "key", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
			<-watch

			others := c.Client(c.Others(bad)...)
			c.Put(others, "after", "1")
			c.Eventually("refuse", func(ctx context.Context) error {
				_, err := through.Get(ctx, "after", clientv3.WithSerializable())
				if errors.Is(err, rpctypes.ErrCorrupt) {
					return nil
				}
				return fmt.Errorf("it answers %v", err)
			})
			c.Eventually("end the watch", func(ctx context.Context) error {
				select {
				case r, open := <-watch:
					if !open || r.Err() != nil {
						return nil
					}
					return errors.New("it goes on")
				case <-ctx.Done():
					return ctx.Err()
				}
			})
			if _, err := through.Put(within(t), "x", ""); !errors.Is(err, rpctypes.ErrCorrupt) {
				t.Errorf("a write through it: %v", err)
			}
			for _, m := range c.Members {
				alarmed(c, m, id)
			}
			c.Eventually("give up the lead", func(context.Context) error {
				if c.Leader() == bad {
					return errors.New("it leads")
				}
				return nil
			})
			c.MustRead(others, "after", "1")

			bad.Stop()
			c.Start(bad)
			through = c.Client(bad)
			if _, err := through.Get(within(t), "after", clientv3.WithSerializable()); !errors.Is(err, rpctypes.ErrCorrupt) {
				t.Errorf("after a restart: %v", err)
			}
			for i := range 30 {
				c.Put(others, fmt.Sprint("key", i), "new")
			}
			c.Eventually("repair", func(ctx context.Context) error { return repairCall(ctx, through) })
			c.MustRead(through, "after", "1")
			c.Put(through, "repaired", "yes")
			c.MustRead(others, "repaired", "yes")
			for _, m := range c.Members {
				alarmed(c, m, 0)
			}
			if err := repairCall(within(t), through); err == nil || !strings.Contains(err.Error(), "nothing to repair") {
				t.Errorf("another repair: %v", err)
			}
			rev := servertest.Revision(t, others)
			var hashes []uint32
			for _, m := range c.Members {
				c.MustRead(c.Client(m), "repaired", "yes")
				h, err := c.Client(m).HashKV(within(t), "http://"+m.ClientAddress, rev)
				if err != nil {
					t.Fatal(err)
				}
				hashes = append(hashes, h.Hash)
			}
			if hashes[0] != hashes[1] || hashes[1] != hashes[2] {
				t.Errorf("the hashes are %v", hashes)
			}
			bad.Stop()
			c.Start(bad)
			c.MustRead(c.Client(bad), "repaired", "yes")
		})
	}
}

// TestRepairDamage checks a member that has stopped because its store is damaged. After a restart,
// it must serve no clients and not change the store. A repair must fix it.
func TestRepairDamage(t *testing.T) { membertest.Virtual(t, testRepairDamage) }

func testRepairDamage(t *testing.T) {
	c := membertest.NewCluster(t, 3)
	c.Start(c.Members...)
	all := c.Client(c.Members...)
	// The values do not compress, so that they fill the table. Damage in the records that a start
	// reads is another case: the member then refuses to start.
	value := func(i int) string {
		b := make([]byte, 4000)
		_, _ = rand.NewChaCha8([32]byte{byte(i)}).Read(b)
		return string(b)
	}
	for i := range 200 {
		c.Put(all, fmt.Sprint("key", i), value(i))
	}
	bad := c.Others(c.Leader())[0]
	c.MustRead(c.Client(bad), "key199", value(199))
	bad.Stop()
	largest := flipLargest(t, bad.FS, store.FamilyVersion, func(size int) int { return size / 3 * 2 })
	dir, err := datadir.Open(bad.FS, "data", datadir.Options{})
	if err != nil {
		t.Fatal(err)
	}
	// A member does this when it reads damaged data.
	if err := errors.Join(dir.SetQuarantine("the store is damaged in file "+largest, true), dir.Close()); err != nil {
		t.Fatal(err)
	}
	for i := range 20 {
		c.Put(c.Client(c.Others(bad)...), fmt.Sprint("key", i), "new")
	}
	bad.Config.ForceNewCluster = true
	if err := bad.Try(); err == nil || !strings.Contains(err.Error(), "--force-new-cluster cannot use") {
		t.Fatalf("a start with --force-new-cluster: %v", err)
	}
	bad.Config.ForceNewCluster = false
	c.Start(bad)
	through := c.Client(bad)
	if _, err := through.Get(within(t), "key1", clientv3.WithSerializable()); !errors.Is(err, rpctypes.ErrCorrupt) {
		t.Errorf("it answers %v", err)
	}
	// It applies nothing, so the lists of members and alarms would wait until their deadline.
	for client, want := range map[*clientv3.Client]error{c.Client(c.Members...): nil, through: rpctypes.ErrCorrupt} {
		for range 6 {
			if _, err := client.MemberList(within(t)); !errors.Is(err, want) {
				t.Fatalf("the list of members at %v: %v", client.Endpoints(), err)
			}
		}
		for range 6 {
			if _, err := client.AlarmList(within(t)); !errors.Is(err, want) {
				t.Fatalf("the list of alarms at %v: %v", client.Endpoints(), err)
			}
		}
	}
	c.Eventually("repair", func(ctx context.Context) error { return repairCall(ctx, through) })
	c.MustRead(through, "key1", "new")
	c.MustRead(through, "key100", value(100))
	mustHaveEvent(c, through, bad.Name+" went into quarantine: the store is damaged")
	mustHaveEvent(c, through, bad.Name+" replaced its store by a snapshot")
	mustHaveEvent(c, through, bad.Name+" was repaired")
	alarmed(c, bad, 0)
	bad.Stop()
	c.Start(bad)
	c.MustRead(c.Client(bad), "key1", "new")
}

// TestRepairWhatACompactionMet checks a member that has stopped because its compaction has read
// damaged data. After a restart, it must not continue the compaction, because it would stop again
// before a user can repair it.
func TestRepairWhatACompactionMet(t *testing.T) { membertest.Virtual(t, testRepairWhatACompactionMet) }

func testRepairWhatACompactionMet(t *testing.T) {
	c := membertest.NewCluster(t, 3)
	for _, m := range c.Members {
		m.Config.CompactionBatchLimit, m.Config.CompactionSleepInterval = 100, time.Hour // so that the member stops during the compaction
	}
	c.Start(c.Members...)
	all := c.Client(c.Members...)
	var revision int64
	for i := range 60 {
		ops := make([]clientv3.Op, 100)
		for j := range ops {
			ops[j] = clientv3.OpPut(fmt.Sprint("key", j), fmt.Sprint(i))
		}
		r, err := all.Txn(within(t)).Then(ops...).Commit()
		if err != nil {
			t.Fatal(err)
		}
		revision = r.Header.Revision
	}
	if _, err := all.Compact(within(t), revision); err != nil {
		t.Fatal(err)
	}
	bad := c.Others(c.Leader())[0]
	c.MustRead(c.Client(bad), "key1", "59")
	bad.Stop()
	flipLargest(t, bad.FS, store.FamilyHistory, func(size int) int { return size / 100 }) // its oldest part
	// It may fail before the start is complete.
	if bad.Try() == nil {
		select {
		case <-bad.Done():
		case <-within(t).Done():
			t.Fatal("the compaction does not meet the damage")
		}
		_ = bad.Close()
	}
	bad.Member = nil
	c.Start(bad)
	through := c.Client(bad)
	if _, err := through.HashKV(within(t), "http://"+bad.ClientAddress, 0); !errors.Is(err, rpctypes.ErrCorrupt) {
		t.Errorf("its keys are hashed: %v", err)
	}
	c.Eventually("repair", func(ctx context.Context) error { return repairCall(ctx, through) })
	c.MustRead(through, "key1", "59")
	alarmed(c, bad, 0)
}

// flipLargest changes a byte of the largest table of a family in a stopped member, and returns the name of the
// table. at returns the position of the byte.
func flipLargest(t *testing.T, fs vfs.FS, family byte, at func(size int) int) string {
	t.Helper()
	dir, err := datadir.Open(fs, "data", datadir.Options{})
	if err != nil {
		t.Fatal(err)
	}
	files := map[string][]byte{}
	collect(t, fs, dir.StoreDir(), files)
	db, err := store.OpenReadOnly(fs, dir.StoreDir(), store.Options{})
	if err != nil {
		t.Fatal(err)
	}
	levels, err := db.SSTables(pebble.WithKeyRangeFilter(store.FamilyBounds(family)))
	if err := errors.Join(err, db.Close(false)); err != nil {
		t.Fatal(err)
	}
	largest := ""
	for _, table := range slices.Concat(levels...) {
		name := fs.PathJoin(dir.StoreDir(), fmt.Sprintf("%06d.sst", uint64(table.FileNum)))
		if len(files[name]) > len(files[largest]) {
			largest = name
		}
	}
	f, err := fs.OpenReadWrite(largest, vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	i := at(len(files[largest]))
	if _, err := f.WriteAt([]byte{files[largest][i] ^ 0x55}, int64(i)); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.Close(), dir.Close()); err != nil {
		t.Fatal(err)
	}
	return largest
}
