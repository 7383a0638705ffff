package daemon_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/feature/recovery/restore"
	commands "holdfast/internal/state/command"
	"holdfast/internal/state/machine"
	"holdfast/internal/storage/datadir"
	"holdfast/internal/storage/store"
	"holdfast/internal/testkit/membertest"
	"holdfast/internal/testkit/wait"
)

// savedSnapshot returns the snapshot of a store at revision 2.
func savedSnapshot(t *testing.T) string {
	c := membertest.NewCluster(t, 1, "--data-dir="+filepath.Join(t.TempDir(), "data"))
	c.Members[0].FS = vfs.Default // a member in memory makes no snapshots
	c.Start(c.Members...)
	client, path := c.Client(c.Members...), filepath.Join(t.TempDir(), "snapshot")
	c.Put(client, "saved", "")
	stream, err := client.SnapshotWithVersion(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	content, err := io.ReadAll(stream.Snapshot)
	if err != nil || stream.Snapshot.Close() != nil || os.WriteFile(path, content, 0o600) != nil {
		t.Fatalf("cannot save the snapshot: %v", err)
	}
	c.Members[0].Stop()
	return path
}

// restoreEach restores a snapshot separately into each of three members, which do not run yet.
func restoreEach(t *testing.T, snapshot string, flags ...string) *membertest.Cluster {
	dir := t.TempDir() // before the cluster, so that it is removed after it
	c := membertest.NewCluster(t, 3, append(flags, "--unsafe-no-fsync")...)
	for _, m := range c.Members {
		m.FS, m.Config.DataDir = vfs.Default, filepath.Join(dir, m.Name) // so they can share an archive
		o := restore.Options{From: snapshot, DataDir: m.Config.DataDir, FS: m.FS, Name: m.Name, Token: c.Token,
			Members: m.Config.InitialCluster, Own: &restore.OwnRevisions{Now: time.Now()}}
		o.BumpRevision, o.MarkCompacted = archive.DefaultRevisionBump, true
		if _, err := restore.Run(t.Context(), o); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
	}
	return c
}

// firstResponse returns what a watch of all keys from a revision gets within five seconds, or the zero response.
func firstResponse(t *testing.T, client *clientv3.Client, from int64) clientv3.WatchResponse {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	return <-client.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(from))
}

// Whether a watcher comes from above or from below, each later restore of the same snapshot cancels it.
func TestEachRestoreHasItsOwnRevisions(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		snapshot, fromAbove := savedSnapshot(t), 0
		var seen []int64
		for range 5 {
			c := restoreEach(t, snapshot)
			c.Start(c.Members...)
			client := c.Client(c.Members...)
			for i := range 3 {
				c.Put(client, fmt.Sprint(i), "")
			}
			revision := int64(c.Leader().Node().KV().Revision())
			for _, earlier := range seen {
				if r := firstResponse(t, client, earlier+1); r.CompactRevision == 0 {
					t.Fatalf("at revision %d, a watcher that has seen %d gets %+v", revision, earlier, r)
				} else if earlier > revision {
					fromAbove++
				}
			}
			seen = append(seen, revision-1)
			for _, m := range c.Members {
				m.Stop()
			}
		}
		if fromAbove == 0 { // the virtual clock cannot be right, so it scatters the revisions
			t.Errorf("no restore began below an earlier one: %v", seen)
		}
	})
}

// Every later release obeys the record that a restore leaves for the first start, as this one writes it.
func TestGoldenLeastRevision(t *testing.T) {
	const key, value, least = "mlocal/least-revision\x00", "7000000000000000", 7_000_000_000_000_000
	membertest.Virtual(t, func(t *testing.T) {
		c := restoreEach(t, savedSnapshot(t))
		for _, m := range c.Members {
			dir, err := datadir.Open(m.FS, m.Config.DataDir, datadir.Options{})
			if err != nil {
				t.Fatal(err)
			}
			db, err := store.Open(m.FS, dir.StoreDir(), dir.Identity(), store.Options{})
			if err != nil {
				t.Fatal(err)
			}
			written, _, err := store.Get(db, []byte(key), "read the record")
			if _, parseErr := strconv.ParseUint(string(written), 10, 63); err != nil || parseErr != nil {
				t.Errorf("the restore has written %q: %v", written, err)
			}
			err = errors.Join(db.Set([]byte(key), []byte(value), pebble.NoSync), db.Close(true), dir.Close())
			if err != nil {
				t.Fatal(err)
			}
		}
		c.Start(c.Members...)
		if revision := c.Leader().Node().KV().Revision(); revision < least {
			t.Errorf("the cluster serves at revision %d", revision)
		}
	})
}

// An operator starts restored members one after another. The cluster still gets the newest version by itself.
func TestRestoredClusterGetsItsVersionWithTheLastMember(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := restoreEach(t, savedSnapshot(t))
		c.Start(c.Members[:2]...)
		c.Put(c.Client(c.Members[:2]...), "k", "")
		version := func() uint32 { return c.Members[0].Node().Applied().MachineVersion }
		if time.Sleep(time.Minute); version() != machine.PeersVersion {
			t.Errorf("version %d, although the last member may run the last release", version())
		}
		c.Start(c.Members[2])
		wait.For(t, "the newest version", func() bool { return version() == machine.Latest() })
	})
}

// A majority raises the revision once. Neither the late member nor a restart does so again, and the archive begins
// after the raise.
func TestRestoredMajorityRaisesOnce(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		dir := t.TempDir()
		c := restoreEach(t, savedSnapshot(t), "--archive="+dir)
		c.Start(c.Members[:2]...)
		raised := c.Leader().Node().Applied()
		if raised.Revision < 2*archive.DefaultRevisionBump || raised.MachineVersion != machine.PeersVersion {
			t.Fatalf("the majority serves with %+v", raised)
		}
		c.Start(c.Members[2])
		time.Sleep(3 * time.Second)
		for _, m := range c.Members {
			m.Stop()
		}
		c.Start(c.Members...)
		c.MustRead(c.Client(c.Members[2]), "saved", "")
		if now := c.Members[2].Node().KV().Revision(); now != raised.Revision {
			t.Errorf("the revision was raised to %d, and then to %d", raised.Revision, now)
		}
		all, err := archive.Summarize(t.Context(), objstore.Directory(vfs.Default, dir), nil)
		if err != nil || len(all) != 1 || all[0].Revision != raised.Revision {
			t.Fatalf("the archive has %v: %v", all, err)
		}
		want := archive.Jump{From: 2, To: raised.Revision, ByRestore: true}
		if jump, err := all[0].Timeline.ReadJump(t.Context()); err != nil || jump != want {
			t.Errorf("the archive records %+v, want %+v: %v", jump, want, err)
		}
	})
}

// A member that lags far behind keeps a valid watch, and cancels a foreign one only once it has caught up. A cluster
// that was never restored lets any watch wait, as etcd does.
func TestWatchAheadOfALaggingMember(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := restoreEach(t, savedSnapshot(t), "--turn-clients-away=false")
		c.Start(c.Members...)
		leader := c.Leader()
		lagging := c.Others(leader)[0]
		behind, client := c.Client(lagging), c.Client(leader)
		c.MustRead(behind, "saved", "")
		c.Isolate(lagging)
		// A second raise stands in for many writes.
		next := leader.Node().KV().Revision() + 1_000_000
		raise := commands.AppendRecovery(nil, &commands.Recovery{Revision: next - 1})
		_, err := leader.Node().Propose(t.Context(),
			commands.Command{Kind: commands.KindRecovery, AuthRevision: commands.ByMember, Payload: raise})
		if err != nil {
			t.Fatal(err)
		}
		c.Put(client, "key", "")
		valid := behind.Watch(t.Context(), "key", clientv3.WithRev(int64(next)))
		foreign := behind.Watch(t.Context(), "key", clientv3.WithRev(int64(next)+1_000_000))
		time.Sleep(20 * time.Second)
		c.Net.HealAll()
		if r := <-valid; len(r.Events) != 1 {
			t.Errorf("the valid watch gets %+v", r)
		}
		if r := <-foreign; r.CompactRevision == 0 {
			t.Errorf("the foreign watch gets %+v", r)
		}

		fresh := membertest.StartCluster(t, 1)
		if r := firstResponse(t, fresh.Client(fresh.Members...), 1<<40); r.CompactRevision != 0 {
			t.Errorf("a cluster that was never restored answers %+v", r)
		}
	})
}
