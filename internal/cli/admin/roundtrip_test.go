package admin

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/cli/connect"
	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/feature/recovery/backup"
	"holdfast/internal/feature/recovery/backupsource"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/timetext"
	"holdfast/internal/storage/wal/waltest"
	"holdfast/internal/testkit/servertest"
)

// wrongClock is a clock whose time of day can be set.
type wrongClock struct {
	clock.Clock
	off atomic.Int64
}

func (c *wrongClock) Wall() time.Time { return c.Clock.Wall().Add(time.Duration(c.off.Load())) }

// moment is a time at which the cluster was at rest.
type moment struct {
	at, shown time.Time // the true time, and that of the cluster's clock
	revision  string
	nearJump  bool // the clock was wrong, or was set before the next change
	slight    bool // the jumps of this history are so small that the clock has shown some times twice
}

// roundTrip is a history with a wrong clock, in an archive and in backups.
type roundTrip struct {
	*ledger
	backups string
	moments []moment
	keysAt  map[string]string // by revision
	pasted  map[string]bool
}

const printedTime = `(\d{4}-\d\d-\d\d [\d:.]+(?:Z|[+-]\d\d:\d\d))`

var (
	printedState  = regexp.MustCompile(`revision (\d+) (?:at|of|from the backup of) ` + printedTime)
	printedWindow = regexp.MustCompile(printedTime + `\W+` + printedTime + `\W+(\d+) to (\d+)`)
	printedBackup = regexp.MustCompile(printedTime + `\W+all up to (\d+)`)
)

// The clock jumps, during a restart or while the member runs. Every printed time selects the state that it was printed
// for. A true time gives the state of that time, or is refused with candidates. With CLOCK_SEEDS there are so many runs.
func TestPrintedTimesRoundTrip(t *testing.T) {
	t.Setenv("TZ", "EST5")
	offsets := []time.Duration{8 * time.Hour, -13 * time.Second, -8 * time.Hour, 13 * time.Second, 100 * 365 * 24 * time.Hour}
	for _, seed := range archiveSeeds(t, servertest.FromEnv(t, "CLOCK_SEEDS", 2)) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			r := &roundTrip{backups: t.TempDir(), keysAt: map[string]string{}, pasted: map[string]bool{}}
			synctest.Test(t, func(t *testing.T) {
				r.ledger = newLedger(t, seed)
				r.writeWithJumps(offsets[int(seed)%len(offsets)])
			})
			r.t = t
			r.checkListings()
			for _, m := range r.moments {
				r.checkTime("place", m)
				r.checkTime(r.backups, m)
			}
		})
	}
}

func (r *roundTrip) writeWithJumps(offset time.Duration) {
	clock := &wrongClock{Clock: clock.System()}
	time.Sleep(time.Duration(r.random.Int64N(1e9)))
	r.clock = clock
	r.bootstrap("")
	for _, off := range []time.Duration{0, offset, 0} {
		restart := r.random.IntN(2) == 0
		if restart {
			r.shutDown()
		}
		if clock.off.Store(int64(off + time.Duration(r.random.Int64N(1e8)))); restart {
			r.seat.Start()
			r.archive()
		}
		for i := range 3 {
			r.put(fmt.Sprint("k", r.random.IntN(5)), 0)
			revision := fmt.Sprint(r.seat.KV().Revision())
			r.keysAt[revision] = r.now().keys
			r.backUp(clock.Wall())
			time.Sleep(3 * time.Second)
			r.moments = append(r.moments, moment{time.Now().Truncate(time.Second), clock.Wall(), revision, i == 2 || off != 0, offset.Abs() < time.Minute})
			time.Sleep(time.Second + time.Duration(r.random.Int64N(2e9)))
		}
	}
	for _, m := range r.moments {
		if revision, _, err := r.seat.Times.RevisionAt(m.at); revision != 0 || err != nil {
			r.judge("the member", m, fmt.Sprint(revision), err)
		}
	}
	r.shutDown()
}

func (r *roundTrip) backUp(at time.Time) {
	b, err := backupsource.Open(r.t.Context(), r.seat, nil)
	check(r.t, err)
	dir, err := backup.Open(vfs.Default, r.backups)
	check(r.t, err)
	w, err := dir.Create(backup.Header{BackupID: b.Point.Mark, Compacted: b.Compacted, Time: at})
	check(r.t, err)
	check(r.t, b.Send(r.t.Context(), w.Write))
	_, err = w.Finish()
	check(r.t, errors.Join(err, b.Close(), dir.Close()))
}

// restoreAt returns the revision and time that a restore prints, and checks that it has the keys of that revision.
func (r *roundTrip) restoreAt(source, at string) (revision, printed string, err error) {
	fs := vfs.NewMem()
	program := &tool{fs: waltest.HeadersOnly(fs), objects: r.place}
	if source == r.backups {
		program.objects = nil
		_, err := vfs.Clone(vfs.Default, fs, source, source)
		check(r.t, err)
	}
	_, notes, err := program.execute("restore", source, "--at="+at, "--data-dir=new")
	if err != nil {
		return "", "", err
	}
	state := printedState.FindStringSubmatch(notes)
	if got := restored(r.t, fs, "new").keys; got != r.keysAt[state[1]] {
		r.t.Errorf("%s at %s has the keys %q: %s", source, at, got, notes)
	}
	return state[1], state[2], nil
}

func (r *roundTrip) paste(source, at, want string) {
	if r.pasted[source+at+want] {
		return
	}
	r.pasted[source+at+want] = true
	if got, _, err := r.restoreAt(source, at); got != want {
		r.t.Errorf("%s is printed for revision %s of %s, and restores %q: %v", at, want, source, got, err)
	}
}

// pasteAll feeds back the states that a message names. There must be two or more.
func (r *roundTrip) pasteAll(source, text string) {
	states := printedState.FindAllStringSubmatch(text, -1)
	if len(states) < 2 {
		r.t.Errorf("too few states are named: %q", text)
	}
	for _, state := range states {
		r.paste(source, state[2], state[1])
	}
}

func (r *roundTrip) checkListings() {
	out, notes, err := (&tool{objects: r.place}).execute("archive", "verify", "place")
	check(r.t, err)
	r.pasteAll("place", notes) // the jump
	window := printedWindow.FindStringSubmatch(out)
	r.paste("place", window[1], window[3])
	r.paste("place", window[2], window[4])
	out, _, err = (&tool{}).execute("backup", "list", r.backups)
	rows := printedBackup.FindAllStringSubmatch(out, -1)
	if err != nil || len(rows) != len(r.moments) {
		r.t.Fatalf("the backups are %s: %v", out, err)
	}
	for _, row := range rows {
		r.paste(r.backups, row[1], row[2])
	}
}

func (r *roundTrip) checkTime(source string, m moment) {
	revision, printed, err := r.restoreAt(source, timetext.Format(m.at))
	if r.judge(source, m, revision, err); err != nil {
		r.pasteAll(source, err.Error())
	} else {
		r.paste(source, printed, revision)
	}
}

// judge checks the answer for a true time. Another state passes only if the clock showed about that time for it, and no
// record proves that it also did for the true state. Backups never prove that.
func (r *roundTrip) judge(source string, m moment, revision string, err error) {
	for _, other := range r.moments {
		if other.revision == revision && m.slight && (m.nearJump || source == r.backups) && other.shown.Sub(m.at).Abs() < 20*time.Second {
			return
		}
	}
	if revision != m.revision && (!errors.Is(err, timetext.ErrAmbiguous) || !m.nearJump && !m.slight) {
		r.t.Errorf("%s gives revision %q for %+v: %v", source, revision, m, err)
	}
}

// A revision that two timelines have is refused for the cluster that writes the second, as it is for a restore. A time
// selects one, and the folder for printed commands names it.
func TestRevisionOfTwoTimelines(t *testing.T) {
	var s *ledger
	synctest.Test(t, func(t *testing.T) {
		s = newLedger(t, 1)
		parent := ""
		for range 2 {
			s.bootstrap(parent)
			s.step(8 * time.Second)
			s.shutDown()
			time.Sleep(time.Hour)
			parent, _, _ = strings.Cut(names(t, s.place, "")[0], "/")
		}
	})
	all, err := archive.Summarize(t.Context(), s.place, nil)
	check(t, err)
	past, err := (&tool{objects: s.place}).openHistory(t.Context(), "place", connect.Keys{}, connect.TargetCluster{Line: all[1].Timeline.Folder})
	check(t, err)
	ignore := func(*holdfastpb.KeysResponse) error { return nil }
	if err := past.Keys(t.Context(), &holdfastpb.KeysRequest{Key: []byte("k"), Revision: 2}, ignore); strings.Count(fmt.Sprint(err), "\n  place/") != 2 {
		t.Errorf("revision 2: %v", err)
	}
	check(t, past.Keys(t.Context(), &holdfastpb.KeysRequest{Key: []byte("k"), Time: all[0].End.UnixNano()}, ignore))
	if past.Folder(2) != "place/"+all[0].Timeline.Folder {
		t.Errorf("the folder is %s", past.Folder(2))
	}
}
