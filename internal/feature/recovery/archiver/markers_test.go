package archiver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/cluster/node/nodetest"
	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/feature/recovery/objstore"
)

// versioned is a bucket with versioning. It keeps what is removed, and counts the delete markers that lists step over.
type versioned struct {
	objstore.Store

	mu      sync.Mutex
	removed map[string][]byte
	stepped int // the most markers of segments in one list
}

func (v *versioned) Remove(ctx context.Context, name string) error {
	if content, err := v.Read(ctx, name, 0, 1<<20); err == nil {
		v.mu.Lock()
		v.removed[name] = content
		v.mu.Unlock()
	}
	return v.Store.Remove(ctx, name)
}

func (v *versioned) List(ctx context.Context, folder, after string) ([]objstore.Entry, error) {
	v.mu.Lock()
	markers := 0
	for name := range v.removed {
		if rest, in := strings.CutPrefix(name, folder+"/"); in && rest > after && strings.HasSuffix(folder, "/parts") {
			markers++
		}
	}
	v.stepped = max(v.stepped, markers)
	v.mu.Unlock()
	return v.Store.List(ctx, folder, after)
}

// takeStepped returns the most markers in one list since the last call.
func (v *versioned) takeStepped() (markers int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	markers, v.stepped = v.stepped, 0
	return markers
}

// However long a timeline is, the leader, a follower and a restore step over the delete markers of a few hourly
// segments. A restore still finds the older segments when it needs them, and they still expire.
func TestDeleteMarkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const fanIn, few = 2, 4 * 2 * 2 // the segments of four hourly ones
		_, seats := nodetest.StartCluster(t, 1, slowTicks)
		disk, ctx := vfs.NewMem(), t.Context()
		bucket := &versioned{Store: objstore.Directory(disk, "a"), removed: map[string][]byte{}}
		r := begin(t, seats[0], disk, func(c *Config) { c.ObjectStore, c.FanIn = bucket, fanIn })
		defer r.stop()
		<-r.seat.Ready()
		r.archived()
		for i := range 4 * few {
			r.put(fmt.Sprint(i), 0)
			pass(6 * time.Second)
		}
		r.stop()
		expectFew := func(who string) {
			t.Helper()
			if n := bucket.takeStepped(); n > few {
				t.Errorf("%s has stepped over %d markers", who, n)
			}
		}
		expectFew("the leader")
		for range 2 { // the first call finds the timeline, and the second lists new segments
			check(t, r.archiver.pollProgress(ctx))
		}
		expectFew("a follower")

		all, err := archive.Summarize(ctx, bucket, nil)
		check(t, err)
		timeline, early := all[0].Timeline, archive.RecoveryTarget{Revision: 3}
		for revision := early.Revision; revision <= r.seat.KV().Revision(); revision++ {
			plan, err := timeline.Find(ctx, archive.RecoveryTarget{Revision: revision})
			if check(t, err); plan.Target.Revision != revision {
				t.Errorf("asked for revision %d, and got %d", revision, plan.Target.Revision)
			}
		}
		expectFew("a restore")
		found, err := timeline.Verify(ctx, nil)
		if check(t, err); len(found.Windows) != 1 || len(found.Problems) > 0 {
			t.Errorf("found %+v, want one window and no problem", found)
		}
		expectFew("a summary")
		files := r.files(timeline)
		if n := bucket.takeStepped(); n < 3*few {
			t.Fatalf("the bucket has only %d markers", n)
		}

		// An operator removes the markers, because the first hourly segment is damaged, and then because it is gone.
		for name, content := range bucket.removed {
			check(t, bucket.Put(ctx, name, content))
		}
		first := files[slices.IndexFunc(files, func(f archive.File) bool { return f.Level == archive.HourlySegment })]
		intact, err := bucket.Read(ctx, timeline.Path(&first), 0, 1<<20)
		check(t, err)
		check(t, errors.Join(bucket.Remove(ctx, timeline.Path(&first)), bucket.Put(ctx, timeline.Path(&first), nil)))
		for range 2 {
			plan, err := timeline.Find(ctx, early)
			check(t, err)
			check(t, plan.VisitState(ctx, func(*archive.Row) error { return nil }))
			check(t, bucket.Remove(ctx, timeline.Path(&first)))
		}

		// The old segments expire, although the leader's usual lists lack them.
		check(t, bucket.Put(ctx, timeline.Path(&first), intact))
		for range 2 {
			r.put("later", 0)
			snap, err := r.archiver.takeSnapshot()
			check(t, err)
			_, err = r.archiver.writeBaseBackup(ctx, &timeline, snap)
			snap.close()
			check(t, err)
		}
		r.archiver.Retention = 0
		needed, err := timeline.NeededFiles(ctx)
		check(t, err)
		check(t, r.archiver.prune(ctx, &timeline, needed))
		if left := r.files(timeline); len(left) != 2 {
			t.Errorf("%d files are left, want the two new base backups", len(left))
		}
	})
}
