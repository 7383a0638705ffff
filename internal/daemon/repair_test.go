package daemon_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/storage/datadir"
	"holdfast/internal/storage/store"
	"holdfast/internal/testkit/membertest"
)

// corruptValue changes the newest value of a key in the store of a stopped member.
func corruptValue(t *testing.T, fs vfs.FS, key string) {
	t.Helper()
	dir, err := datadir.Open(fs, "data", datadir.Options{})
	if err != nil {
		t.Fatal(err)
	}
	db, err := store.Open(fs, dir.StoreDir(), dir.Identity(), store.Options{})
	if err != nil {
		t.Fatal(err)
	}
	var at, record []byte
	err = db.Visit(append([]byte{store.FamilyVersion}, key+"\x00"...), append([]byte{store.FamilyVersion}, key+"\x01\x00"...), func(k, v []byte) error {
		if at == nil {
			at, record = bytes.Clone(k), bytes.Clone(v)
		}
		return nil
	})
	if at == nil {
		t.Fatalf("there is no %s: %v", key, err)
	}
	record[len(record)-1]++
	if err := errors.Join(err, db.Set(at, record, pebble.NoSync), db.Close(true), dir.Close()); err != nil {
		t.Fatal(err)
	}
}

// TestRepairKilled kills a member at different times during a repair. After the restart, the member
// must either refuse requests or have correct data. The next repair must succeed.
func TestRepairKilled(t *testing.T) { membertest.Virtual(t, testRepairKilled) }

func testRepairKilled(t *testing.T) {
	c := membertest.NewCluster(t, 3)
	c.Start(c.Members...)
	all := c.Client(c.Members...)
	right := strings.Repeat("v", 2000)
	for i := range 100 {
		c.Put(all, fmt.Sprintf("key%02d", i), right)
	}
	bad := c.Others(c.Leader())[0]
	bad.Stop()
	corruptValue(t, bad.FS, "key50")
	divergeStore(t, bad.FS)
	c.Start(bad)
	others := c.Client(c.Others(bad)...)
	c.Put(others, "after", "1")
	// serves reports whether the member answers. An answer must be correct.
	serves := func(through *clientv3.Client) (yes bool) {
		c.Eventually("refuse or answer", func(ctx context.Context) error {
			r, err := through.Get(ctx, "key50", clientv3.WithSerializable())
			if errors.Is(err, rpctypes.ErrCorrupt) {
				return nil
			}
			if err == nil && (len(r.Kvs) != 1 || string(r.Kvs[0].Value) != right) {
				t.Fatal("it answers with what is wrong")
			}
			yes = err == nil
			return err
		})
		return yes
	}
	through := c.Client(bad)
	c.Eventually("refuse", func(ctx context.Context) error {
		if _, err := through.Get(ctx, "after", clientv3.WithSerializable()); !errors.Is(err, rpctypes.ErrCorrupt) {
			return fmt.Errorf("it answers %v", err)
		}
		return nil
	})
	for killed, tries := 0, 0; ; tries++ {
		if tries > 2000 {
			t.Fatal("the repair cannot begin")
		}
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		done := make(chan error, 1)
		go func() { done <- repairCall(ctx, through) }()
		pause := time.Duration(killed*killed/2) * time.Millisecond
		select {
		case err := <-done: // the repair was faster, or could not start yet
			cancel()
			if err == nil || serves(through) {
				t.Logf("after %d repairs that were killed, the last after %v, one was done", killed, pause)
				c.MustRead(through, "key50", right)
				c.MustRead(through, "after", "1")
				alarmed(c, bad, 0)
				return
			}
			time.Sleep(10 * time.Millisecond)
			continue
		case <-time.After(pause):
		}
		bad.Kill()
		killed++
		cancel()
		<-done
		c.Start(bad)
		through = c.Client(bad)
		if serves(through) {
			t.Logf("repair %d, which was killed after %v, had done its work", killed, pause)
			alarmed(c, bad, 0)
			bad.Kill()
			c.Start(bad)
			c.MustRead(c.Client(bad), "key50", right)
			return
		}
	}
}
