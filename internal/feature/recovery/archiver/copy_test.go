package archiver

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/cluster/node/nodetest"
	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/feature/recovery/objstore"
)

// copyOf starts a copy of a member's disk, as a cluster of its own.
func copyOf(t *testing.T, s *nodetest.Member) *nodetest.Member {
	c := &nodetest.Member{T: t, Net: nodetest.NewNetwork(t, time.Millisecond), Disk: s.Disk.CrashClone(vfs.CrashCloneCfg{}), ID: s.ID, Boot: 100, Wrap: s.Wrap}
	c.Start()
	t.Cleanup(func() { _ = c.Stop() })
	<-c.Ready()
	return c
}

// keysIn returns the keys of the last state of a timeline.
func keysIn(timeline *archive.Timeline) (keys string, err error) {
	plan, err := timeline.Find(context.Background(), archive.RecoveryTarget{})
	if err != nil {
		return "", err
	}
	err = plan.VisitState(context.Background(), func(r *archive.Row) error {
		if r.Key[0] == 'v' {
			keys += string(r.Key[1:len(r.Key)-1]) + " "
		}
		return nil
	})
	return keys, err
}

// A copy of an idle member writes into the same place, with or without --force-new-cluster. Each gets a timeline with its own keys, and both say
// that the place is shared until one stops.
func TestCopy(t *testing.T) {
	for _, forced := range []bool{true, false} {
		if testing.Short() && forced {
			continue
		}
		t.Run(fmt.Sprint("forced=", forced), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, seats := nodetest.StartCluster(t, 1, defaultTicks)
				disk := vfs.NewMem()
				r := begin(t, seats[0], disk)
				defer r.stop()
				<-r.seat.Ready()
				r.put("both", 0)
				first := r.archived().Timeline.Folder
				pass(5 * time.Second)
				seat := copyOf(t, r.seat)
				if forced {
					check(t, AbandonTimeline(seat.Store))
				}
				drill := begin(t, seat, disk)
				drill.put("drill", 0)
				pass(5 * time.Second)
				for _, key := range []string{"prod1", "prod2", "prod3"} {
					r.put(key, 0)
					pass(3 * time.Second)
				}
				pass(archive.ProgressInterval + 20*time.Second)
				for one, want := range map[*fixture]string{r: "both prod1 prod2 prod3 ", drill: "both drill "} {
					if got, err := keysIn(one.archiver.Timeline()); got != want {
						t.Errorf("a line has %q, %v; want %q", got, err, want)
					}
					if said := one.archiver.Report().Failure; !one.failing() || !strings.Contains(said, "another cluster writes to the same location") {
						t.Errorf("the report says %q", said)
					}
				}
				if forced && r.archiver.Timeline().Folder != first {
					t.Error("production has lost its line")
				}
				drill.stop()
				if pass(4 * archive.ProgressInterval); r.failing() {
					t.Errorf("after the drill the report says %q", r.archiver.Report().Failure)
				}
			})
		})
	}
}

// blind is an object store whose lists lack the parts of others, so that a writer does not notice them.
type blind struct{ objstore.Store }

func (b blind) List(ctx context.Context, folder, after string) ([]objstore.Entry, error) {
	if after != "" {
		return nil, nil
	}
	return b.Store.List(ctx, folder, after)
}

// A timeline into which two pasts were written is found, whichever of them is longer.
func TestMixedLine(t *testing.T) {
	for _, puts := range [][2]int{{1, 1}, {1, 2}, {2, 1}} {
		synctest.Test(t, func(t *testing.T) {
			_, seats := nodetest.StartCluster(t, 1, defaultTicks)
			disk := vfs.NewMem()
			hide := func(c *Config) { c.ObjectStore, c.FanIn = blind{c.ObjectStore}, 64 }
			r := begin(t, seats[0], disk, hide)
			<-r.seat.Ready()
			r.put("both", 0)
			timeline := r.archived().Timeline
			drill := begin(t, copyOf(t, r.seat), disk, hide)
			for i, one := range []*fixture{drill, r} {
				for n := range puts[i] {
					pass(2 * time.Second)
					one.put(fmt.Sprint(i, n), 0)
				}
				one.stop()
			}
			found, err := timeline.Verify(context.Background(), func(archive.File) {})
			if check(t, err); !errors.Is(errors.Join(found.Problems...), archive.ErrMixed) {
				t.Errorf("%v: the problems are %v", puts, found.Problems)
			}
			if keys, err := keysIn(&timeline); !errors.Is(err, archive.ErrMixed) {
				t.Errorf("%v: the last state is %q, %v", puts, keys, err)
			}
			if _, err := timeline.Find(context.Background(), archive.RecoveryTarget{Revision: 2}); err != nil {
				t.Errorf("%v: the common past: %v", puts, err)
			}
		})
	}
}

// A member that cannot write the first base backup of its new timeline tries that timeline again, and begins no others.
func TestFirstBaseFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, seats := nodetest.StartCluster(t, 1, defaultTicks)
		disk := vfs.NewMem()
		r := begin(t, seats[0], disk)
		<-r.seat.Ready()
		r.put("both", 0)
		r.archived()
		pass(5 * time.Second)
		seat := copyOf(t, r.seat)
		r.put("lost", 0)
		r.archived()
		r.stop()
		pass(5 * time.Second)

		place := &noBases{Store: objstore.Directory(disk, "a")}
		place.refuse.Store(true)
		back := begin(t, seat, disk, func(c *Config) { c.ObjectStore = place }) // the disk was set back
		defer back.stop()
		if pass(20 * time.Second); !back.failing() {
			t.Error("the member reports no failure")
		}
		place.refuse.Store(false)
		back.put("new", 0)
		pass(archive.ProgressInterval)
		if n := len(back.lines()); n != 2 || back.failing() {
			t.Errorf("there are %d lines, and the report says %q", n, back.archiver.Report().Failure)
		}
		if got, err := keysIn(back.archiver.Timeline()); got != "both new " {
			t.Errorf("the new line has %q, %v", got, err)
		}
	})
}
