package archiver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"holdfast/internal/cluster/node/nodetest"
	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/lib/ident"
)

// unreliable is an object store that can be away.
type unreliable struct {
	objstore.Store
	away atomic.Bool
}

var errRefused = errors.New("access denied")

func (u *unreliable) Put(ctx context.Context, name string, content []byte) error {
	if u.away.Load() {
		return errRefused
	}
	return u.Store.Put(ctx, name, content)
}

func (u *unreliable) Create(ctx context.Context, name string) (objstore.Upload, error) {
	if u.away.Load() {
		return nil, errRefused
	}
	return u.Store.Create(ctx, name)
}

func (u *unreliable) Read(ctx context.Context, name string, offset int64, length int) ([]byte, error) {
	if u.away.Load() {
		return nil, errRefused
	}
	return u.Store.Read(ctx, name, offset, length)
}

func (u *unreliable) List(ctx context.Context, folder, after string) ([]objstore.Entry, error) {
	if u.away.Load() {
		return nil, errRefused
	}
	return u.Store.List(ctx, folder, after)
}

// pass lets the time of a bubble go on.
func pass(d time.Duration) {
	for began := time.Now(); time.Since(began) < d; {
		time.Sleep(time.Second)
	}
}

// An archive that is away for half an hour misses nothing, although the cluster compacts all the time and the member restarts
// meanwhile.
func TestSpool(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	synctest.Test(t, func(t *testing.T) {
		_, seats := nodetest.StartCluster(t, 1, slowTicks)
		disk, own := vfs.NewMem(), vfs.NewMem()
		store := &unreliable{Store: objstore.Directory(disk, "a")}
		run := func() *fixture {
			return begin(t, seats[0], disk, func(c *Config) {
				c.ObjectStore, c.Spool, c.SpoolBytes = store, objstore.Directory(own, "spool"), 1<<20
			})
		}
		r := run()
		<-r.seat.Ready()
		r.put("first", 0)
		r.archived()
		store.away.Store(true)
		want := map[ident.Revision]string{}
		for minute := range 24 {
			r.put(fmt.Sprint("k", minute%7), 0)
			at := r.seat.KV().Revision()
			m := r.seat.Replica.Machine()
			want[at] = holdings(t, m.KV(), m.Leases(), m.Auth())
			pass(time.Minute)
			if minute%5 == 4 {
				began := time.Now()
				r.compact(at)
				if took := time.Since(began); took > 3*time.Minute {
					t.Errorf("a compaction took %v", took)
				}
			}
			if minute == 11 {
				r.stop()
				check(t, r.seat.Stop())
				r.seat.Start()
				<-r.seat.Ready()
				r = run()
			}
		}
		store.away.Store(false)
		r.put("last", 0)
		r.archived()
		pass(time.Minute)
		r.stop()
		timelines := r.lines()
		if len(timelines) != 1 {
			t.Fatalf("there are %d lines", len(timelines))
		}
		for at, held := range want {
			way, err := timelines[0].Find(context.Background(), archive.RecoveryTarget{Revision: at})
			if err != nil {
				t.Errorf("revision %d: %v", at, err)
				continue
			}
			if got := r.bring(way, fmt.Sprint("d", at)); !sameKeys(got, held) {
				t.Errorf("revision %d was\n%s, restored is\n%s", at, held, got)
			}
		}
		waiting, err := archive.Timelines(context.Background(), objstore.Directory(own, "spool"), nil)
		check(t, err)
		for _, timeline := range waiting {
			if files, err := timeline.Files(context.Background()); err != nil || len(files) > 0 {
				t.Errorf("in the spool are still %v, %v", files, err)
			}
		}
	})
}

// sameKeys compares holdings without the compacted revision, which the cluster had not reached when they were written down.
func sameKeys(a, b string) bool {
	var revision [2]ident.Revision
	var compacted [2]int64
	var hash [2]uint64
	var keys [2]int64
	for i, text := range []string{a, b} {
		if _, err := fmt.Sscanf(text, "revision %d compacted %d hash %x keys %d", &revision[i], &compacted[i], &hash[i], &keys[i]); err != nil {
			return false
		}
	}
	return revision[0] == revision[1] && keys[0] == keys[1]
}

// cramped is a member whose disk is nearly full.
type cramped struct{ Node }

func (cramped) SpareDiskBytes() int64 { return 100 }

// A spool takes no more than it may, and leaves the disk its reserve. Then the report says so, writes go on, and the archive has a
// gap, which a base backup ends when it is back.
func TestSpoolIsFull(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	for name, c := range map[string]struct {
		change func(*Config)
		said   string
	}{
		"bound": {func(c *Config) { c.SpoolBytes = 1000 }, "and may have 1000; see --archive-spool"},
		"disk":  {func(c *Config) { c.Node = cramped{c.Node} }, "close to --min-free-bytes"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, seats := nodetest.StartCluster(t, 1, slowTicks)
				disk, own := vfs.NewMem(), vfs.NewMem()
				store := &unreliable{Store: objstore.Directory(disk, "a")}
				r := begin(t, seats[0], disk, func(conf *Config) {
					conf.ObjectStore, conf.Spool, conf.SpoolBytes = store, objstore.Directory(own, "spool"), 1<<20
					c.change(conf)
				})
				<-r.seat.Ready()
				r.put("first", 0)
				r.archived()
				store.away.Store(true)
				for range 20 {
					r.put(string(bytes.Repeat([]byte{'k'}, 500)), 0)
					pass(time.Minute)
				}
				if got := r.archiver.Report().Failure; !strings.Contains(got, "access denied; changes are not kept for it either") || !strings.Contains(got, c.said) {
					t.Errorf("the report says %q", got)
				}
				timelines, err := archive.Timelines(context.Background(), objstore.Directory(own, "spool"), nil)
				check(t, err)
				for _, timeline := range timelines {
					list, err := timeline.Files(context.Background())
					check(t, err)
					for _, f := range list {
						if f.Size > 1000 {
							t.Errorf("the spool has %+v", f)
						}
					}
				}
				r.compact(r.seat.KV().Revision())
				store.away.Store(false)
				r.put("last", 0)
				r.archived()
				for began := time.Now(); r.archiver.Report().Failure != "" && time.Since(began) < time.Minute; { // until the files are tidied again
					pass(time.Second)
				}
				if got := r.archiver.Report().Failure; got != "" {
					t.Errorf("the report still says %q", got)
				}
				r.stop()
			})
		})
	}
}

// observed is an object store that calls a function before each Put.
type observed struct {
	objstore.Store
	beforePut func()
}

func (o observed) Put(ctx context.Context, name string, content []byte) error {
	o.beforePut()
	return o.Store.Put(ctx, name, content)
}

// The writer's last attempt may fail just before the archive returns. The file that it then adds to the spool is uploaded too,
// although the upload of the others has begun.
func TestFileAddedDuringDrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, seats := nodetest.StartCluster(t, 1, defaultTicks)
		synctest.Wait() // until the member has measured its free space
		store, spool := objstore.Directory(vfs.NewMem(), "a"), objstore.Directory(vfs.NewMem(), "spool")
		a := New(Config{Node: seats[0].Node, Spool: spool, SpoolBytes: 1 << 20, Logger: zap.NewNop(), Metrics: NewMetrics(prometheus.NewRegistry())})
		w := &timelineWriter{timeline: archive.Timeline{ObjectStore: store, Folder: archive.TimelineFolder(1)}, end: archive.Position{Revision: 1, Index: 1}, spooling: true}
		add := func() {
			f := archive.File{Level: archive.Segment, Start: w.end, End: archive.Position{Revision: w.end.Revision + 1, Index: w.end.Index + 1}, Unique: a.uniqueSuffix()}
			check(t, a.put(t.Context(), w, w.timeline.Path(&f), []byte("rows")))
			w.end = f.End
		}
		check(t, a.writeAbout(t.Context(), store, w.timeline.Folder))
		add()
		a.ObjectStore = observed{store, sync.OnceFunc(add)}
		check(t, a.drainSpool(t.Context()))
		if files, err := w.timeline.Files(t.Context()); err != nil || len(files) != 2 {
			t.Errorf("the archive has %v, %v; want two files", files, err)
		}
	})
}
