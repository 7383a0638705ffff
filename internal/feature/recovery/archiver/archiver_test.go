package archiver

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"holdfast/internal/cluster/node/nodetest"
	"holdfast/internal/config"
	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/feature/recovery/restore"
	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/command"
	"holdfast/internal/state/lease"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
	"holdfast/internal/storage/wal/waltest"
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// agreed is the Integrity of a member that nobody contradicts.
type agreed struct{}

func (agreed) Confirmed() ident.Index { return math.MaxUint64 }

// fixture is a member with an Archiver.
type fixture struct {
	t    *testing.T
	seat *nodetest.Member
	disk vfs.FS // of the archive
	stop func()

	archiver *Archiver
}

// begin runs an Archiver beside a member.
func begin(t *testing.T, seat *nodetest.Member, disk vfs.FS, changes ...func(*Config)) *fixture {
	r := &fixture{t: t, seat: seat, disk: disk}
	recent := new(RecentChanges)
	seat.OnApplied(recent.OnApplied)
	c := Config{Node: seat.Node, Recent: recent, Times: seat.Times,
		Integrity: agreed{}, ObjectStore: objstore.Directory(disk, "a"), Location: "a", Retention: 48 * time.Hour, BootID: seat.Boot,
		Logger: zap.NewNop(), Metrics: NewMetrics(prometheus.NewRegistry()), FanIn: 4}
	for _, change := range changes {
		change(&c)
	}
	a := New(c)
	r.archiver = a
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- a.Run(ctx) }()
	r.stop = sync.OnceFunc(func() {
		cancel()
		check(t, <-done)
	})
	return r
}

func (r *fixture) do(c command.Command) machine.Reply {
	r.t.Helper()
	c.AuthRevision = command.ByMember
	reply, err := r.seat.Propose(context.Background(), c)
	check(r.t, err)
	return reply
}

func (r *fixture) put(key string, id ident.LeaseID) {
	r.t.Helper()
	r.do(command.Command{Kind: command.KindPut, Payload: command.AppendPut(nil, &command.Put{Key: []byte(key), Value: []byte(key), Lease: id})})
}

func (r *fixture) compact(to ident.Revision) {
	r.t.Helper()
	r.do(command.Command{Kind: command.KindCompact, Payload: command.AppendCompaction(nil, &command.Compaction{Revision: to})})
	check(r.t, r.seat.WaitCompacted(context.Background(), to))
}

func (r *fixture) lines() []archive.Timeline {
	timelines, err := archive.Timelines(context.Background(), objstore.Directory(r.disk, "a"), r.archiver.keys)
	check(r.t, err)
	return timelines
}

// archived waits until the last timeline leads to the present revision, and returns the way there.
func (r *fixture) archived() archive.Plan {
	r.t.Helper()
	began := time.Now()
	for {
		timelines := r.lines()
		for i := range timelines {
			if way, err := timelines[i].Find(context.Background(), archive.RecoveryTarget{}); err == nil && way.Target.Revision == r.seat.KV().Revision() {
				return way
			}
		}
		if time.Since(began) > time.Minute {
			r.t.Fatalf("revision %d does not come into the archive", r.seat.KV().Revision())
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// holdings describes what a restore must bring back: the hash over all versions, and leases, users
// and roles as text.
func holdings(t *testing.T, kv *mvcc.Store, leases *lease.Table, users *auth.Store) string {
	t.Helper()
	hash, compacted, at, err := kv.HashKV(context.Background(), 0)
	check(t, err)
	var b strings.Builder
	fmt.Fprintf(&b, "revision %d compacted %d hash %x keys %d\n", at, compacted, hash, kv.Counts().LiveKeys)
	all := leases.All()
	slices.SortFunc(all, func(a, b lease.Lease) int { return int(a.ID - b.ID) })
	for _, l := range all {
		fmt.Fprintf(&b, "lease %d TTL %d:", l.ID, l.TTL)
		check(t, leases.Keys(l.ID, func(key []byte) bool { fmt.Fprintf(&b, " %q", key); return true }))
		b.WriteByte('\n')
	}
	s := users.Snapshot()
	for _, name := range s.Users() {
		fmt.Fprintf(&b, "user %s %x %v\n", name, s.User(name).Hash, s.User(name).Roles)
	}
	for _, name := range s.Roles() {
		fmt.Fprintf(&b, "role %s %v\n", name, s.Role(name).Permissions)
	}
	return b.String()
}

// bring restores a state and returns its holdings.
func (r *fixture) bring(way archive.Plan, dir string) string {
	t := r.t
	t.Helper()
	members, err := config.ParseMembers("one=http://127.0.0.1:2380")
	check(t, err)
	fs := waltest.HeadersOnly(vfs.NewMem())
	made, err := restore.Archive(context.Background(), restore.Options{From: "a", DataDir: dir, Name: "one", Token: "new", Members: members, FS: fs}, way, nil)
	check(t, err)
	db, err := store.Open(fs, fs.PathJoin(dir, "store-1"), made.Identity, store.Options{})
	check(t, err)
	defer db.Close(false)
	kv, err := mvcc.Open(db, mvcc.Options{})
	check(t, err)
	m, err := machine.Open(db, kv, machine.Options{})
	check(t, err)
	defer m.Close()
	report := func(problem string) { t.Errorf("%s: %s", dir, problem) }
	check(t, kv.Check(context.Background(), report))
	check(t, machine.CheckLeases(context.Background(), m.Leases(), kv, report))
	return holdings(t, kv, m.Leases(), m.Auth())
}

// Every state that the cluster had is restored with the same hash, leases, users and roles, although
// the cluster has compacted it, the files were merged, and the member has restarted.
func TestRestore(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	synctest.Test(t, func(t *testing.T) {
		_, seats := nodetest.StartCluster(t, 1, defaultTicks)
		disk, random := vfs.NewMem(), rand.New(rand.NewPCG(1, 7))
		r := begin(t, seats[0], disk)
		<-r.seat.Ready()
		want := map[ident.Revision]string{}
		for round := range 24 {
			for range 1 + random.IntN(20) {
				r.change(random)
			}
			r.archived()
			at := r.seat.KV().Revision()
			r.compact(at)
			m := r.seat.Replica.Machine()
			want[at] = holdings(t, m.KV(), m.Leases(), m.Auth())
			if round%9 == 8 {
				r.stop()
				check(t, r.seat.Stop())
				r.seat.Start()
				<-r.seat.Ready()
				r = begin(t, r.seat, disk)
			}
		}
		for range 50 { // each time a file, so that many are merged
			r.put("last", 0)
			r.archived()
		}
		r.stop()
		timelines := r.lines()
		if len(timelines) != 1 {
			t.Fatalf("there are %d lines", len(timelines))
		}
		files, err := timelines[0].Files(context.Background())
		check(t, err)
		levels := map[archive.Level]int{}
		for _, f := range files {
			levels[f.Level]++
		}
		if levels[archive.MergedSegment] == 0 || levels[archive.HourlySegment] == 0 || levels[archive.Segment] > 30 {
			t.Errorf("files of each level: %v", levels)
		}
		for at, held := range want {
			way, err := timelines[0].Find(context.Background(), archive.RecoveryTarget{Revision: at})
			check(t, err)
			if got := r.bring(way, fmt.Sprint("d", at)); got != held {
				t.Errorf("revision %d was\n%s, restored is\n%s", at, held, got)
			}
		}
	})
}

// A revision that is too large for a segment leaves no gap, and the times that are listed can be restored.
func TestWindowsBesideLargeRevision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, seats := nodetest.StartCluster(t, 1, defaultTicks)
		r := begin(t, seats[0], vfs.NewMem(), func(c *Config) {
			c.SegmentBytes, c.Interval, c.Recent = 2000, 10*time.Second, new(RecentChanges) // nothing fills this buffer
		})
		defer r.stop()
		<-r.seat.Ready()
		r.put("first", 0)
		r.archived()
		r.put("small", 0)
		pass(3 * time.Second)
		r.put(strings.Repeat("k", 5000), 0)
		pass(8 * time.Second)
		r.put("last", 0)
		timeline := r.archived().Timeline
		found, err := timeline.Verify(t.Context(), nil)
		check(t, err)
		if len(found.Windows) != 1 || len(found.Problems) > 0 {
			t.Fatalf("found %+v, want one window and no problem", found)
		}
		for _, w := range found.Windows {
			for _, at := range []time.Time{w.First.Time, w.Last.Time} {
				if _, err := timeline.Find(t.Context(), archive.RecoveryTarget{Time: at}); err != nil {
					t.Errorf("%v is listed, and cannot be restored: %v", at, err)
				}
			}
		}
	})
}

// change makes a random change.
func (r *fixture) change(random *rand.Rand) {
	key := fmt.Sprintf("k%02d", random.IntN(40))
	id := ident.LeaseID(1 + random.IntN(5))
	switch random.IntN(10) {
	case 0:
		r.do(command.Command{Kind: command.KindLeaseGrant, Payload: command.AppendLeaseGrant(nil, &command.LeaseGrant{ID: id, TTL: 100_000})})
	case 1:
		r.do(command.Command{Kind: command.KindLeaseRevoke, Payload: command.AppendLeaseRevoke(nil, &command.LeaseRevoke{ID: id})})
	case 2:
		del := command.DeleteRange{Interval: command.NewInterval([]byte(key), []byte("k20"))}
		r.do(command.Command{Kind: command.KindDelete, Payload: command.AppendDeleteRange(nil, &del)})
	case 3:
		change := command.AuthChange{Op: []command.AuthOp{command.UserAdd, command.UserDelete, command.RoleAdd, command.RoleDelete, command.UserGrantRole}[random.IntN(5)],
			User: fmt.Sprint("u", random.IntN(3)), Role: fmt.Sprint("r", random.IntN(3)), Hash: []byte("hash")}
		r.do(command.Command{Kind: command.KindAuth, Payload: command.AppendAuthChange(nil, &change)})
	case 4:
		r.put(key, id)
	default:
		r.put(key, 0)
	}
}

// An archive that is not where it was is away, not new: nothing is written until it is there again, or
// until somebody says that a new one may begin.
func TestAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, seats := nodetest.StartCluster(t, 1, defaultTicks)
		disk := vfs.NewMem()
		r := begin(t, seats[0], disk)
		<-r.seat.Ready()
		r.put("a", 0)
		r.archived()
		r.stop()
		folder := r.lines()[0].Folder
		empty := vfs.NewMem()
		r = begin(t, r.seat, empty)
		r.put("b", 0)
		for began := time.Now(); time.Since(began) < time.Minute; {
			if timelines := r.lines(); len(timelines) > 0 {
				t.Fatalf("a new archive has begun in an empty directory: %v", timelines)
			}
			time.Sleep(time.Second)
		}
		check(t, empty.MkdirAll("a/"+folder, 0o700))
		r.archived()
		r.stop()
		r = begin(t, r.seat, disk) // the old one is still good
		r.put("c", 0)
		if way := r.archived(); way.Timeline.Folder != folder {
			t.Errorf("the line %s does not go on", folder)
		}
		r.stop()
	})
}

// A directory that is no longer mounted while a member writes to it gets nothing, and the archive has all when it is there again.
func TestUnmounted(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	synctest.Test(t, func(t *testing.T) {
		_, seats := nodetest.StartCluster(t, 1, defaultTicks)
		disk := vfs.NewMem()
		r := begin(t, seats[0], disk)
		<-r.seat.Ready()
		r.put("a", 0)
		r.archived()
		folder := "a/" + r.lines()[0].Folder
		check(t, disk.Rename(folder, "elsewhere"))
		for range 20 {
			r.put("b", 0)
			pass(time.Minute)
		}
		if got := r.archiver.Report().Failure; len(r.lines()) > 0 || !strings.Contains(got, "is its file system mounted?") {
			t.Errorf("the report says %q, and there are the lines %v", got, r.lines())
		}
		check(t, disk.Rename("elsewhere", folder))
		if way := r.archived(); len(way.Files) < 2 {
			t.Errorf("the line does not go on: %v", way.Files)
		}
		r.stop()
	})
}

// keeping is an object store that lets nobody remove anything.
type keeping struct{ objstore.Store }

func (keeping) Remove(context.Context, string) error { return errRefused }

// A bucket without the right to remove gets everything, and the report says what is wrong.
func TestNoRightToRemove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, seats := nodetest.StartCluster(t, 1, defaultTicks)
		disk := vfs.NewMem()
		r := begin(t, seats[0], disk, func(c *Config) { c.ObjectStore = keeping{c.ObjectStore} })
		<-r.seat.Ready()
		for range 30 {
			r.put("a", 0)
			r.archived()
		}
		pass(time.Minute)
		if got := r.archiver.Report(); !strings.Contains(got.Failure, "cannot be merged or cleaned up: remove an old file: access denied") || got.FailingSince == 0 {
			t.Errorf("the report is %+v", got)
		}
		r.stop()
	})
}

// Compactions delete nothing that the archive does not have, for ten minutes.
func TestCompactionWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, seats := nodetest.StartCluster(t, 1, defaultTicks)
		r := begin(t, seats[0], &closed{FS: vfs.NewMem()})
		<-r.seat.Ready()
		for i := range 20 {
			r.put(fmt.Sprint("k", i%3), 0)
		}
		began := time.Now()
		to := r.seat.KV().Revision()
		r.compact(to)
		if took := time.Since(began); took < maxCompactionHold-time.Second || took > maxCompactionHold+time.Minute {
			t.Errorf("it took %v", took)
		}
		r.stop()
	})
}

// What is older than the time to keep goes, up to the last base backup before it. A clock that jumps ahead
// removes nothing.
func TestRetention(t *testing.T) {
	disk := vfs.NewMem()
	ctx := context.Background()
	timeline := archive.Timeline{ObjectStore: objstore.Directory(disk, "a"), Folder: archive.TimelineFolder(1)}
	a := &Archiver{Config: Config{
		ObjectStore: timeline.ObjectStore, Retention: 3 * baseBackupInterval, FanIn: 4, Clock: clock.System(),
	}}
	check(t, timeline.ObjectStore.Put(ctx, timeline.Folder+"/about", nil))
	now := time.Now()
	write := func(f archive.File, wall time.Time) {
		var b bytes.Buffer
		w := archive.NewWriter(&b, archive.Header{Level: f.Level, Start: f.Start}, []archive.RestorePoint{{Time: wall, Position: f.End}})
		_, err := w.Close()
		check(t, err)
		check(t, timeline.ObjectStore.Put(ctx, timeline.Path(&f), b.Bytes()))
	}
	at := func(day int) archive.Position { return archive.Position{Revision: ident.Revision(day + 1), Index: 1} }
	remains := func() string {
		files, err := timeline.Files(ctx)
		check(t, err)
		check(t, a.prune(ctx, &timeline, files))
		files, err = timeline.Files(ctx)
		check(t, err)
		var left []string
		for _, f := range files {
			left = append(left, fmt.Sprintf("%d:%d", f.Level, f.End.Revision-1))
		}
		return strings.Join(left, " ")
	}
	const days = 7
	for day := range days {
		wall := now.Add(time.Duration(day-days) * baseBackupInterval)
		write(archive.File{Level: archive.BaseBackup, End: at(day), Unique: "1"}, wall)
		write(archive.File{Level: archive.HourlySegment, Start: at(day), End: at(day + 1), Unique: "1"}, wall.Add(time.Hour))
	}
	if got, want := remains(), "2:4 2:5 2:6 2:7 3:3 3:4 3:5 3:6"; got != want {
		t.Errorf("left are %s, want %s", got, want)
	}
	a.Retention = 2 * baseBackupInterval
	write(archive.File{Level: archive.BaseBackup, End: at(days), Unique: "1"}, now.Add(1000*baseBackupInterval))
	a.Clock = ahead{a.Clock}
	if got, want := remains(), "2:6 2:7 3:5 3:6 3:7"; got != want {
		t.Errorf("after a jump of the clock left are %s, want %s", got, want)
	}
}

// ahead is a clock that is years ahead.
type ahead struct{ clock.Clock }

func (a ahead) Wall() time.Time { return a.Clock.Wall().Add(1000 * baseBackupInterval) }

// closed is a disk that takes nothing.
type closed struct{ vfs.FS }

func (*closed) MkdirAll(string, os.FileMode) error { return os.ErrPermission }
