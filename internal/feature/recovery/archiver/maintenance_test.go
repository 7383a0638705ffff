package archiver

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	dto "github.com/prometheus/client_model/go"

	"holdfast/internal/cluster/node"
	"holdfast/internal/cluster/node/nodetest"
	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/lib/clock"
)

// defaultTicks are those of a real member. They make minutes pass more cheaply than those of nodetest.
func defaultTicks(c *node.Config) {
	c.Settings.HeartbeatInterval, c.Settings.ElectionTimeout = time.Second/10, time.Second
}

// slowTicks makes hours pass cheaply.
func slowTicks(c *node.Config) {
	c.Settings.HeartbeatInterval, c.Settings.ElectionTimeout = time.Second, 10*time.Second
}

// noBases is an object store that can refuse base backups.
type noBases struct {
	objstore.Store
	refuse atomic.Bool
}

func (n *noBases) Create(ctx context.Context, name string) (objstore.Upload, error) {
	if n.refuse.Load() && strings.Contains(name, "/bases/") {
		return nil, errRefused
	}
	return n.Store.Create(ctx, name)
}

// failing returns the metric holdfast_archive_failing.
func (r *fixture) failing() bool {
	var m dto.Metric
	check(r.t, r.archiver.Metrics.failing.Write(&m))
	return m.GetGauge().GetValue() == 1
}

func (r *fixture) files(timeline archive.Timeline) []archive.File {
	files, err := timeline.Files(context.Background())
	check(r.t, err)
	return files
}

// restorable reads the present state out of a timeline completely.
func (r *fixture) restorable(timeline archive.Timeline) error {
	plan, err := timeline.Find(context.Background(), archive.RecoveryTarget{})
	if err != nil {
		return err
	}
	if plan.Target.Revision != r.seat.KV().Revision() {
		return errors.New("the archive is behind")
	}
	return plan.VisitState(context.Background(), func(*archive.Row) error { return nil })
}

// A file that the last state needs is lost. The member reports a failure for as long as it cannot write a base backup, and then none.
func TestHeals(t *testing.T) {
	empty := func([]byte) []byte { return []byte{} }
	for name, c := range map[string]struct {
		level   archive.Level
		damage  func([]byte) []byte // returns nil to remove the file
		restart bool
	}{
		"changed part":       {archive.Segment, func(b []byte) []byte { b[len(b)-60] ^= 1; return b }, false},
		"removed part":       {archive.Segment, func([]byte) []byte { return nil }, false},
		"empty part":         {archive.Segment, empty, false},
		"newer part":         {archive.Segment, func(b []byte) []byte { b[11]++; return b }, false},
		"removed base":       {archive.BaseBackup, func([]byte) []byte { return nil }, false},
		"empty base":         {archive.BaseBackup, empty, true},
		"empty newest, idle": {archive.Segment, empty, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, seats := nodetest.StartCluster(t, 1, slowTicks)
				disk, ctx := vfs.NewMem(), context.Background()
				place := &noBases{Store: objstore.Directory(disk, "a")}
				r := begin(t, seats[0], disk, func(c *Config) { c.ObjectStore = place })
				defer func() { r.stop() }()
				<-r.seat.Ready()
				r.archived()
				r.put("a", 0)
				timeline := r.archived().Timeline
				if c.restart {
					r.stop()
				}
				var victim archive.File
				for _, f := range r.files(timeline) {
					if f.Level == c.level {
						victim = f
					}
				}
				content, err := place.Read(ctx, timeline.Path(&victim), 0, 1<<20)
				check(t, errors.Join(err, place.Remove(ctx, timeline.Path(&victim))))
				if content = c.damage(content); content != nil {
					check(t, place.Put(ctx, timeline.Path(&victim), content))
				}
				place.refuse.Store(true)
				if c.restart {
					r = begin(t, r.seat, disk, func(c *Config) { c.ObjectStore = place })
				}
				for range 6 {
					r.put("b", 0)
					pass(2 * time.Second)
				}
				pass(maxMaintenanceInterval + time.Minute)
				if err := r.restorable(timeline); (err != nil) != r.failing() || r.failing() && !strings.Contains(r.archiver.Report().Failure, "cannot be restored") {
					t.Errorf("a restore says %v, but the metric is %v and the report %q", err, r.failing(), r.archiver.Report().Failure)
				}
				place.refuse.Store(false)
				pass(time.Minute)
				if err := r.restorable(timeline); err != nil || r.failing() {
					t.Errorf("in the end a restore says %v, the metric is %v and the report %q", err, r.failing(), r.archiver.Report().Failure)
				}
			})
		})
	}
}

// An empty file in a timeline of long ago stops nothing.
func TestDeadLineIsDamaged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, seats := nodetest.StartCluster(t, 1, defaultTicks)
		disk, ctx := vfs.NewMem(), context.Background()
		dead := archive.Timeline{ObjectStore: objstore.Directory(disk, "a"), Folder: archive.TimelineFolder(1)}
		check(t, dead.ObjectStore.Put(ctx, dead.Folder+"/about", nil))
		check(t, dead.ObjectStore.Put(ctx, dead.Path(&archive.File{Level: archive.BaseBackup, End: archive.Position{Revision: 9, Index: 9}, Unique: "1"}), nil))
		r := begin(t, seats[0], disk)
		defer r.stop()
		<-r.seat.Ready()
		r.put("a", 0)
		r.archived()
	})
}

// An idle member writes one base backup a day.
func TestIdleBases(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	synctest.Test(t, func(t *testing.T) {
		_, seats := nodetest.StartCluster(t, 1, slowTicks)
		clock := &jumping{Clock: clock.System()}
		r := begin(t, seats[0], vfs.NewMem(), func(c *Config) { c.Clock = clock })
		defer r.stop()
		<-r.seat.Ready()
		timeline := r.archived().Timeline
		for day := 2; day <= 3; day++ {
			clock.ahead.Add(int64(baseBackupInterval + time.Hour))
			pass(3*maxMaintenanceInterval + time.Minute)
			bases, err := timeline.FilesAfter(context.Background(), archive.BaseBackup, archive.File{})
			if check(t, err); len(bases) != day {
				t.Errorf("on day %d there are %d bases", day, len(bases))
			}
		}
	})
}

// jumping is a clock whose time of day can be put forward.
type jumping struct {
	clock.Clock
	ahead atomic.Int64
}

func (j *jumping) Wall() time.Time { return j.Clock.Wall().Add(time.Duration(j.ahead.Load())) }

// After a gap, maintenance may look at the archive before the writer's next segment is there. The files that it sees are
// complete then, but the last state still needs a base backup.
func TestBaseFollowsGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, seats := nodetest.StartCluster(t, 1, defaultTicks)
		disk := vfs.NewMem()
		store := &unreliable{Store: objstore.Directory(disk, "a")}
		var slow atomic.Bool
		r := begin(t, seats[0], disk, func(c *Config) {
			c.ObjectStore = observed{store, func() {
				if slow.CompareAndSwap(true, false) {
					pass(15 * time.Second) // longer than between two runs of maintenance
				}
			}}
		})
		defer r.stop()
		<-r.seat.Ready()
		r.put("first", 0)
		r.archived()
		pass(time.Minute) // until the daily restore test is done, which would also find the gap
		store.away.Store(true)
		for range 5 {
			r.put("lost", 0)
		}
		pass(maxCompactionHold + time.Minute)
		r.compact(r.seat.KV().Revision())
		r.put("last", 0)
		pass(time.Minute + time.Second/2)
		slow.Store(true)
		store.away.Store(false)
		r.archived()
		var gaps dto.Metric
		check(t, r.archiver.Metrics.gaps.Write(&gaps))
		if n := gaps.GetCounter().GetValue(); n != 1 {
			t.Errorf("%v gaps are counted, want 1", n)
		}
	})
}
