package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"holdfast/internal/cli/connect"
	"holdfast/internal/cluster/node"
	"holdfast/internal/cluster/node/nodetest"
	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/feature/recovery/archiver"
	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/crypt"
	"holdfast/internal/lib/crypt/crypttest"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/storage/wal/waltest"
	"holdfast/internal/testkit/servertest"
)

// failing is a bucket that is away, or fails one request.
type failing struct {
	objstore.Store
	away     atomic.Bool
	failAt   int64 // the number of the request that fails; 0 for none
	requests atomic.Int64
}

func (f *failing) ask() error {
	if f.requests.Add(1) == f.failAt || f.away.Load() {
		return errors.New("503 service unavailable")
	}
	return nil
}

func (f *failing) Put(ctx context.Context, name string, content []byte) error {
	if err := f.ask(); err != nil {
		return err
	}
	return f.Store.Put(ctx, name, content)
}

func (f *failing) Read(ctx context.Context, name string, offset int64, length int) ([]byte, error) {
	if err := f.ask(); err != nil {
		return nil, err
	}
	return f.Store.Read(ctx, name, offset, length)
}

func (f *failing) List(ctx context.Context, folder, after string) ([]objstore.Entry, error) {
	if err := f.ask(); err != nil {
		return nil, err
	}
	return f.Store.List(ctx, folder, after)
}

type confirmed struct{}

func (confirmed) Confirmed() ident.Index { return math.MaxUint64 }

// entry is a state of the ledger, with the flag that asks for it.
type entry struct {
	holdings
	flag     string // --at or --to-revision
	mayLack  bool   // a kill has lost its time
	keysOnly bool   // the users may be those of later in the same second
}

// ledger runs clusters of one member that write into one place, and keeps a ledger.
type ledger struct {
	t      *testing.T
	random *rand.Rand
	place  *failing
	spool  *failing
	seat   *nodetest.Member
	stop   func()
	clock  clock.Clock    // nil for the right one
	ring   *crypt.Keyring // nil for a plain archive

	keys    map[string]string
	users   []string
	entries []entry
	changes []string // of the current cluster, as history prints them, oldest first
	killed  bool     // times that are not in the spool yet will be lost
	above   ident.Revision
}

func newLedger(t *testing.T, seed uint64) *ledger {
	return &ledger{t: t, random: rand.New(rand.NewPCG(seed, 33)), place: &failing{Store: objstore.Directory(vfs.NewMem(), "place")}}
}

// bootstrap begins a new cluster. follows is the timeline from which it counts as restored.
func (s *ledger) bootstrap(follows string) {
	if s.seat != nil {
		s.above = s.seat.KV().Revision()
	}
	_, seats := nodetest.StartCluster(s.t, 1, func(c *node.Config) {
		c.Boot, c.Settings.HeartbeatInterval, c.Settings.ElectionTimeout = s.random.Uint64(), time.Second/10, time.Second
		c.Clock = s.clock
	})
	s.seat, s.spool = seats[0], &failing{Store: objstore.Directory(vfs.NewMem(), "spool")}
	s.keys, s.users, s.changes = map[string]string{}, nil, nil
	check(s.t, s.seat.Store.Set(archive.RestoredKey, []byte(follows), pebble.NoSync))
	s.archive()
}

func (s *ledger) archive() {
	<-s.seat.Ready()
	recent := new(archiver.RecentChanges)
	s.seat.OnApplied(recent.OnApplied)
	a := archiver.New(archiver.Config{Node: s.seat.Node, Clock: s.clock, Recent: recent, Times: s.seat.Times,
		Integrity: confirmed{}, ObjectStore: s.place, Location: "place", Retention: 720 * time.Hour, BootID: s.seat.Node.Boot,
		Keyring: s.ring,
		Spool:   s.spool, SpoolBytes: 1 << 20, Logger: zap.NewNop(), Metrics: archiver.NewMetrics(prometheus.NewRegistry()), FanIn: 4})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- a.Run(ctx) }()
	s.stop = func() {
		cancel()
		check(s.t, <-done)
	}
	time.Sleep(3 * time.Second)
}

func (s *ledger) shutDown() {
	s.stop()
	check(s.t, s.seat.Stop())
}

func (s *ledger) do(kind command.Kind, payload []byte) {
	_, err := s.seat.Propose(context.Background(), command.Command{Kind: kind, AuthRevision: command.ByMember, Payload: payload})
	check(s.t, err)
}

func (s *ledger) now() (h holdings) {
	for _, key := range slices.Sorted(maps.Keys(s.keys)) {
		h.keys += key + "\n" + s.keys[key] + "\n"
	}
	h.users = strings.Join(slices.Sorted(slices.Values(s.users)), " ")
	return h
}

// changed notes that a key has a value, or none.
func (s *ledger) changed(key, value string) {
	if s.keys[key] = value; value == "" {
		delete(s.keys, key)
	}
	revision := s.seat.KV().Revision()
	s.changes = append(s.changes, fmt.Sprint(revision, " ", key, "=", value))
	if s.above > 0 && revision > s.above { // the other revisions are in both timelines
		s.entries = append(s.entries, entry{holdings: s.now(), flag: fmt.Sprint("--to-revision=", revision), keysOnly: true})
	}
}

func (s *ledger) put(key string, id ident.LeaseID) {
	value := fmt.Sprintf("%x", s.random.Uint64())
	s.do(command.KindPut, command.AppendPut(nil, &command.Put{Key: []byte(key), Value: []byte(value), Lease: id}))
	s.changed(key, value)
}

// step changes keys, and sometimes users. Then it notes a time at which the cluster is at rest.
func (s *ledger) step(rest time.Duration) {
	switch s.put(fmt.Sprint("k", s.random.IntN(5)), 0); len(s.changes) % 4 {
	case 0: // a lock that begins and ends between two files
		id := ident.LeaseID(len(s.changes))
		s.do(command.KindLeaseGrant, command.AppendLeaseGrant(nil, &command.LeaseGrant{ID: id, TTL: 100}))
		s.put("lock", id)
		s.do(command.KindLeaseRevoke, command.AppendLeaseRevoke(nil, &command.LeaseRevoke{ID: id}))
		s.changed("lock", "")
	case 1, 3:
		s.users = append(s.users, fmt.Sprint("u", len(s.changes)))
		s.do(command.KindAuth, command.AppendAuthChange(nil, &command.AuthChange{Op: command.UserAdd, User: s.users[len(s.users)-1], Hash: []byte("hash")}))
	}
	time.Sleep(rest / 2)
	s.entries = append(s.entries, entry{holdings: s.now(), flag: "--at=" + time.Now().Format(time.RFC3339Nano), mayLack: s.killed})
	time.Sleep(rest / 2)
}

// report makes an archive with two timelines. The second has two base backups, merged files, and an outage with a kill and a restart.
func (s *ledger) report() {
	s.bootstrap("")
	s.step(8 * time.Second)
	s.step(8 * time.Second)
	s.shutDown()
	timelines, err := archive.Timelines(context.Background(), s.place, nil)
	check(s.t, err)
	time.Sleep(time.Hour)
	s.bootstrap(timelines[0].Folder)
	for range 3 {
		s.step(8 * time.Second)
	}
	s.shutDown()
	time.Sleep(25 * time.Hour)
	s.seat.Start()
	s.archive()
	s.step(8 * time.Second)

	s.place.away.Store(true)
	for i := range 4 {
		s.killed = i == 3 // nothing shows how long the last state in the spool has lasted
		s.step(24 * time.Second)
	}
	time.Sleep(40 * time.Second) // until they are in the spool
	s.step(8 * time.Second)
	s.step(8 * time.Second)
	s.killed = false
	check(s.t, s.seat.Store.Flush())
	s.spool.away.Store(true) // a killed member writes nothing more
	s.stop()
	s.spool.away.Store(false)
	s.seat.Kill()
	s.seat.Start()
	s.archive()
	s.place.away.Store(false)
	time.Sleep(15 * time.Second)
	for range 2 {
		s.step(8 * time.Second)
	}
	s.shutDown()
	s.entries = append(s.entries, entry{holdings: s.now()}) // the last state
}

// names returns all objects below a folder.
func names(t *testing.T, b objstore.Store, folder string) (all []string) {
	entries, err := b.List(context.Background(), folder, "")
	check(t, err)
	for _, e := range entries {
		if name := strings.TrimPrefix(folder+"/"+e.Name, "/"); e.Folder {
			all = append(all, names(t, b, name)...)
		} else {
			all = append(all, name)
		}
	}
	return all
}

// restore restores an entry. A wrong result fails the test.
func (e *entry) restore(t *testing.T, b objstore.Store, what string) error {
	t.Helper()
	tool := &tool{objects: b, fs: waltest.HeadersOnly(vfs.NewMem())}
	_, _, err := tool.execute(strings.Fields("restore place --data-dir=new " + e.flag)...)
	if err == nil {
		if got := restored(t, tool.fs, "new"); got.keys != e.keys || got.users != e.users && !e.keysOnly {
			t.Errorf("%s: restore %s gives %q, want %q", what, e.flag, got, e.holdings)
		}
	}
	return err
}

// get reads the keys of an entry. A wrong result fails the test.
func (e *entry) get(t *testing.T, b objstore.Store, what string) error {
	t.Helper()
	flag := strings.Replace(e.flag, "--to-revision", "--at", 1)
	got, _, err := (&tool{objects: b}).execute(append([]string{"get", "", "--prefix", "--from=place"}, strings.Fields(flag)...)...)
	if err == nil && got != e.keys {
		t.Errorf("%s: get %s gives %q, want %q", what, flag, got, e.keys)
	}
	return err
}

// history reads the changes of the last cluster. A wrong result fails the test.
func (s *ledger) history(b objstore.Store, what string) error {
	out, _, err := (&tool{objects: b}).execute("history", "", "--prefix", "--value", "--limit=0", "--from=place", "-w=json")
	var got []string
	for line := range strings.Lines(out) {
		var v struct {
			Revision   int64
			Key, Value []byte
		}
		check(s.t, json.Unmarshal([]byte(line), &v))
		got = slices.Insert(got, 0, fmt.Sprintf("%d %s=%s", v.Revision, v.Key, v.Value))
	}
	if err == nil && !slices.Equal(got, s.changes) {
		s.t.Errorf("%s: history gives %q, want %q", what, got, s.changes)
	}
	return err
}

// probe is a question to one timeline, and the answer of the whole archive.
type probe struct {
	folder string
	want   archive.RecoveryTarget
	target archive.ResolvedTarget
}

// probes asks for each revision, each restore point, and the time just before it.
func probes(t *testing.T, b objstore.Store, ring *crypt.Keyring) (all []probe) {
	ctx := context.Background()
	timelines, err := archive.Timelines(ctx, b, archive.NewKeys(ring))
	check(t, err)
	for _, timeline := range timelines {
		files, err := timeline.Files(ctx)
		check(t, err)
		wanted := map[question]bool{}
		for _, f := range files {
			r, err := timeline.Open(ctx, &f)
			check(t, err)
			for _, point := range r.RestorePoints {
				wanted[question{0, point.Time}], wanted[question{0, point.Time.Add(-time.Millisecond)}] = true, true
				for revision := max(point.FirstRestorable, 1); revision <= point.Position.Revision; revision++ {
					wanted[question{revision, time.Time{}}] = true
				}
			}
		}
		for w := range wanted {
			want := archive.RecoveryTarget{Revision: w.revision, Time: w.time}
			if way, err := timeline.Find(ctx, want); err == nil {
				all = append(all, probe{timeline.Folder, want, way.Target})
			}
		}
	}
	return all
}

type question struct {
	revision ident.Revision
	time     time.Time
}

// lost returns a question that the archive can no longer answer.
func lost(b objstore.Store, ring *crypt.Keyring, all []probe) error {
	timelines, err := archive.Timelines(context.Background(), b, archive.NewKeys(ring))
	if err != nil {
		return err
	}
	for _, p := range all {
		timeline := timelines[slices.IndexFunc(timelines, func(l archive.Timeline) bool { return l.Folder == p.folder })]
		if way, err := timeline.Find(context.Background(), p.want); err != nil || way.Target.Revision != p.target.Revision {
			return fmt.Errorf("%v is lost: %v, %w", p.want, way.Target, err)
		}
	}
	return nil
}

// Whatever happens to one file or to one request, restore, get and history give what the ledger has, or they fail. verify fails
// exactly when a file is damaged or a state is lost. With ARCHIVE_SEEDS there are so many archives, and each state is asked for after each damage.
func TestArchiveDamage(t *testing.T) { testArchiveDamage(t, nil, 12) }

// TestArchiveDamage tries a pending restore point. This test tries every damage of every file, and every request.
func TestEveryArchiveDamageIntegration(t *testing.T) { testArchiveDamage(t, nil, 1) }

// The same holds for an encrypted archive. The commands take the key from the environment.
func TestEncryptedArchiveDamage(t *testing.T) {
	path := crypttest.KeyFile(t)
	t.Setenv("HOLDFAST_ENCRYPTION_KEY", path)
	t.Setenv("HOLDFAST_ENCRYPT_DATA_DIR", "false")
	testArchiveDamage(t, crypttest.Keyring(t, path), 8)
}

// testArchiveDamage tries one of oneIn damages and requests.
func testArchiveDamage(t *testing.T, ring *crypt.Keyring, oneIn int) {
	if testing.Short() {
		t.Skip("a long test")
	}
	seeds := servertest.FromEnv(t, "ARCHIVE_SEEDS", 0)
	if seeds > 0 {
		oneIn = 1
	}
	for _, seed := range archiveSeeds(t, max(seeds, 1)) {
		var s *ledger
		synctest.Test(t, func(t *testing.T) {
			s = newLedger(t, seed)
			s.ring = ring
			s.report()
		})
		s.t = t
		s.leaveEarlierProgress()
		s.checkWhole()
		s.checkDamages(oneIn, seeds > 0)
		s.checkRequests(oneIn)
	}
}

// leaveEarlierProgress gives each timeline the progress record of an earlier writer. Whether maintenance has left one depends on timing.
func (s *ledger) leaveEarlierProgress() {
	timelines, err := archive.Timelines(context.Background(), s.place.Store, archive.NewKeys(s.ring))
	check(s.t, err)
	for _, timeline := range timelines {
		last, spans, err := timeline.ExpectedRanges(context.Background())
		check(s.t, err)
		last.Time = last.Time.Add(-time.Millisecond)
		check(s.t, timeline.WriteProgress(context.Background(), last, spans))
	}
}

func verify(b objstore.Store) error {
	_, notes, err := (&tool{objects: b}).execute("archive", "verify", "place")
	if err != nil {
		return fmt.Errorf("%w: %s", err, notes)
	}
	return nil
}

func (s *ledger) checkWhole() {
	t, b := s.t, s.place.Store
	for _, e := range s.entries {
		if err := errors.Join(e.restore(t, b, "whole"), e.get(t, b, "whole")); err != nil && !(e.mayLack && strings.Contains(err.Error(), "the nearest states are")) {
			t.Errorf("whole, %s: %v", e.flag, err)
		}
	}
	if err := errors.Join(s.history(b, "whole"), verify(b)); err != nil {
		t.Errorf("whole: %v", err)
	}
	all := strings.Join(names(t, b, ""), " ")
	if strings.Count(all, "/bases/") < 3 || !strings.Contains(all, "/merged/") || !strings.Contains(all, "/parts/") {
		t.Errorf("the archive lacks a kind of file: %s", all)
	}
}

func (s *ledger) checkDamages(oneIn int, thorough bool) {
	t, b, ctx := s.t, s.place.Store, context.Background()
	questions := probes(t, b, s.ring)
	for _, name := range names(t, b, "") {
		whole, err := b.Read(ctx, name, 0, 1<<20)
		check(t, err)
		for _, damage := range damages {
			if len(whole) == 0 {
				break
			}
			if s.random.IntN(oneIn) > 0 {
				continue
			}
			at := s.random.IntN(len(whole))
			what := fmt.Sprintf("%s %s (byte %d of %d)", name, damage.name, at, len(whole))
			content := damage.do(whole, at)
			if content == nil {
				check(t, b.Remove(ctx, name))
			} else {
				check(t, b.Put(ctx, name, content))
			}
			for i, e := range s.entries {
				if last := i == len(s.entries)-1; thorough || last || s.random.IntN(16) == 0 {
					_ = e.restore(t, b, what)
				}
				if thorough || e.flag == "" || s.random.IntN(4) == 0 {
					_ = e.get(t, b, what)
				}
			}
			_ = s.history(b, what)
			var wrong error
			if content == nil {
				wrong = lost(b, s.ring, questions)
			} else if !strings.HasSuffix(name, "/about") && (s.ring != nil || !strings.Contains(name, "/trials/")) { // these are only for people
				wrong = errors.New("the file is damaged")
			}
			if said := verify(b); (said == nil) != (wrong == nil) {
				t.Errorf("%s: verify says %v, but the truth is %v", what, said, wrong)
			}
			check(t, b.Put(ctx, name, whole))
		}
	}
}

// checkRequests fails one request of each command: about one of oneIn, in turn.
func (s *ledger) checkRequests(oneIn int) {
	t, n := s.t, len(s.entries)
	last, byTime := s.entries[n-1], s.entries[n-2]
	for name, run := range map[string]func(b objstore.Store, what string) error{
		"restore":      func(b objstore.Store, what string) error { return last.restore(t, b, what) },
		"restore --at": func(b objstore.Store, what string) error { return byTime.restore(t, b, what) },
		"get":          func(b objstore.Store, what string) error { return last.get(t, b, what) },
		"get --at":     func(b objstore.Store, what string) error { return byTime.get(t, b, what) },
		"history":      s.history,
		"verify":       func(b objstore.Store, _ string) error { return verify(b) },
	} {
		for at := int64(1); ; at++ {
			at += s.random.Int64N(int64(2*oneIn - 1))
			b := &failing{Store: s.place.Store, failAt: at}
			err := run(b, fmt.Sprintf("request %d fails", at))
			if b.requests.Load() < at {
				check(t, err)
				break
			}
			if err == nil && name == "verify" {
				t.Errorf("verify succeeds although request %d has failed", at)
			}
		}
	}
}

// Two clusters in one place: nothing is chosen for the user, and a cluster that asks gets its own keys.
func TestTwoClusters(t *testing.T) {
	var one, other *ledger
	synctest.Test(t, func(t *testing.T) {
		one, other = newLedger(t, 1), newLedger(t, 2)
		other.place = one.place
		one.bootstrap("")
		one.step(8 * time.Second)
		one.shutDown()
		other.bootstrap("")
		other.step(8 * time.Second)
		other.shutDown()
	})
	b := one.place.Store
	for _, e := range []entry{{}, one.entries[0], {flag: "--to-revision=2"}} {
		for _, err := range []error{e.restore(t, b, "two"), e.get(t, b, "two")} {
			if err == nil || strings.Count(err.Error(), "\n  place/") != 2 {
				t.Errorf("%q: %v", e.flag, err)
			}
		}
	}
	timelines, err := archive.Summarize(context.Background(), b, nil)
	check(t, err)
	for i, s := range []*ledger{one, other} {
		past, err := (&tool{objects: b}).openHistory(context.Background(), "place", connect.Keys{}, connect.TargetCluster{Cluster: uint64(timelines[i].Cluster), Line: timelines[i].Timeline.Folder})
		check(t, err)
		got := ""
		check(t, past.Keys(context.Background(), &holdfastpb.KeysRequest{Key: []byte("k"), RangeEnd: []byte("l"), Revision: 2}, func(r *holdfastpb.KeysResponse) error {
			for _, kv := range r.Kvs {
				got += fmt.Sprintf("%s\n%s\n", kv.Key, kv.Value)
			}
			return nil
		}))
		if got != s.entries[0].keys {
			t.Errorf("cluster %d reads %q, want %q", i, got, s.entries[0].keys)
		}
	}
}

// What cannot be what the user meant is refused, and a file of a newer format is not called damaged.
func TestArchiveRefusals(t *testing.T) {
	var s *ledger
	synctest.Test(t, func(t *testing.T) {
		s = newLedger(t, 1)
		s.bootstrap("")
		s.step(30 * time.Second)
		s.place.away.Store(true) // and the site is lost before it is back
		s.step(10 * time.Minute)
		s.shutDown()
	})
	b, ctx := s.place.Store, context.Background()
	for flag, said := range map[string]string{"--at=": "is empty", "--to-revision=0": "above 0", "--at=2200-01-01": "future", "--to-index=3": "needs --to-revision",
		"--at=0001-01-01T00:00:00Z": "--at", "--at=20": "--to-revision=20", s.entries[1].flag: "has no data after"} {
		if err := (&entry{flag: flag}).restore(t, b, flag); err == nil || !strings.Contains(err.Error(), said) {
			t.Errorf("%s: %v, want %q", flag, err, said)
		}
	}
	if verify(objstore.Directory(vfs.NewMem(), "missing")) == nil {
		t.Error("verify succeeds without a directory")
	}
	all := names(t, b, "")
	base := all[slices.IndexFunc(all, func(name string) bool { return strings.Contains(name, "/bases/") })]
	content, err := b.Read(ctx, base, 0, 1<<20)
	check(t, err)
	content[11] += 2
	check(t, b.Put(ctx, base, content))
	out, notes, err := (&tool{objects: b}).execute("archive", "verify", "place")
	if said := fmt.Sprint(out, notes, err); err == nil || !strings.Contains(out, "newer") || strings.Contains(said, "damaged") {
		t.Errorf("verify says %s", said)
	}
}

// With --since, history goes on in the timeline from which the cluster was restored.
func TestHistoryAcrossLines(t *testing.T) {
	var s *ledger
	var want []string
	var began time.Time
	synctest.Test(t, func(t *testing.T) {
		s = newLedger(t, 1)
		s.bootstrap("")
		began = time.Now()
		s.step(8 * time.Second)
		s.step(8 * time.Second)
		// The same store begins another timeline, as after --force-new-cluster.
		s.stop()
		check(t, archiver.AbandonTimeline(s.seat.Store))
		time.Sleep(time.Minute)
		s.archive()
		s.step(8 * time.Second)
		s.shutDown()
		want = s.changes
	})
	for _, limit := range []int{1, 2, 100} {
		out, _, err := (&tool{objects: s.place}).execute("history", "", "--prefix", "--from=place", "-w=json", fmt.Sprint("--limit=", limit), "--since="+began.Format(time.RFC3339))
		if got := strings.Count(out, "\n"); err != nil || got != min(limit, len(want)) {
			t.Errorf("--limit=%d gives %d of %d changes, %v", limit, got, len(want), err)
		}
	}
}

// With a key, the commands refuse a plain timeline unless it is allowed: anybody who can write to the bucket could have made it.
func TestPlainLineWithKey(t *testing.T) {
	var s *ledger
	synctest.Test(t, func(t *testing.T) {
		s = newLedger(t, 1)
		s.bootstrap("")
		s.step(8 * time.Second)
		s.shutDown()
	})
	key := " --encryption-key=" + crypttest.KeyFile(t)
	for _, command := range []string{"restore place --data-dir=new", "get k --prefix --from=place", "history k --prefix --from=place", "archive verify place"} {
		tool := &tool{objects: s.place, fs: waltest.HeadersOnly(vfs.NewMem())}
		if _, notes, err := tool.execute(strings.Fields(command + key)...); err == nil || !strings.Contains(notes+err.Error(), "add --allow-unencrypted") {
			t.Errorf("%s: %v, %s", command, err, notes)
		}
		if _, _, err := tool.execute(strings.Fields(command + key + " --allow-unencrypted")...); err != nil {
			t.Errorf("%s --allow-unencrypted: %v", command, err)
		}
	}
}
