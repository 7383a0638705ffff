package record

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"go.uber.org/zap"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/event"
	"holdfast/internal/lib/ident"
	"holdfast/internal/testkit/seed"
)

var rewrite = flag.Bool("rewrite", false, "write the golden files again")

func disk(t *testing.T) *vfs.MemFS {
	fs := vfs.NewCrashableMem()
	if err := fs.MkdirAll("data", 0o700); err != nil {
		t.Fatal(err)
	}
	return fs
}

func startAt(fs vfs.FS, path string, size int64) *Record {
	r := New("m1")
	r.Start(Config{FS: fs, Path: path, MaxBytes: size, Release: "1.0", Logger: zap.NewNop(),
		NameOf: func(id ident.MemberID) string { return fmt.Sprint("m", uint64(id)) }})
	synctest.Wait()
	return r
}

func start(fs vfs.FS) *Record { return startAt(fs, "data/record", MaxBytes) }

// pass lets a period with so many puts go by.
func pass(r *Record, length time.Duration, puts int64, clients ...*row) {
	began := time.Now()
	time.Sleep(length)
	r.AddPeriod(&holdfastpb.Period{Start: began.UnixMilli(), Seconds: length.Seconds(), Clients: clients,
		Point: &holdfastpb.Point{Time: time.Now().UnixMilli()},
		Calls: []*holdfastpb.CallTotals{{Kind: "put", Calls: puts}}})
	synctest.Wait()
}

func told(t *testing.T, r *Record) string {
	story, _ := Directories([]*Record{r})(t.Context(), &holdfastpb.EventsRequest{})
	var lines []string
	for _, e := range story.Events {
		lines = append(lines, e.Text)
	}
	for _, gap := range story.Gaps {
		lines = append(lines, DescribeGap(gap))
	}
	return strings.Join(lines, "\n")
}

func mustTell(t *testing.T, r *Record, want string) {
	t.Helper()
	if got := told(t, r); !strings.Contains(got, want) {
		t.Errorf("the record lacks %q:\n%s", want, got)
	}
}

func loadOf(t *testing.T, r *Record) *holdfastpb.LoadResponse {
	return r.Load(t.Context(), &holdfastpb.LoadRequest{Until: 1 << 48, Limit: 10})
}

// Across stops, crashes and the removal of the short periods, each call is counted once, and each crash is named.
func TestAgainstLedger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		seed := seed.Of(t)
		random, fs := rand.New(rand.NewPCG(seed, 0)), disk(t)
		puts, crashes := int64(0), 0
		for run := range 50 {
			if run%keptRuns == 0 {
				time.Sleep(loopPause) // TestRestartLoop has the runs that are only counted
			}
			r := startAt(fs, "data/record", 2<<20) // has room for the short periods of 32 runs
			if got := strings.Count(told(t, r), "crashed"); got != crashes {
				t.Fatalf("seed %d: %d crashes are named, want %d", seed, got, crashes)
			}
			for range 1 + random.IntN(15) {
				n := 1 + random.Int64N(100)
				pass(r, Interval, n, &row{Method: "Put", Key: fmt.Append(nil, "/k/", n), Calls: float32(n)})
				puts += n
			}
			load := loadOf(t, r)
			got := load.Members[0].Total.Calls[0].Calls
			if got != puts || byCalls.total(load.Clients) != float32(puts) {
				t.Fatalf("seed %d: %d puts, %v by clients, want %d", seed, got, byCalls.total(load.Clients), puts)
			}
			if random.IntN(2) == 0 {
				fs, crashes = fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: random}), crashes+1
			}
			r.Close(nil)
			time.Sleep(time.Duration(random.IntN(8)) * Interval)
		}
	})
}

// R2: a record of the largest possible minutes keeps a week of them within its size.
func TestWeekFits(t *testing.T) {
	if testing.Short() {
		t.Skip("by design: it has one goroutine")
	}
	r, in := New("m1"), folder{disk(t), "data/record"}
	busy := &holdfastpb.Period{}
	for i := range 500 {
		name := fmt.Sprint(i%40, strings.Repeat("x", 1000))
		busy.Clients = append(busy.Clients, &row{User: name, Address: name, Key: []byte(name), Calls: 1})
		Prepare(busy.Clients[i], 1)
	}
	if shrink(busy, r.periodBytes()); len(encode(0, busy).body()) > r.periodBytes() {
		t.Fatalf("a period has %d bytes", len(encode(0, busy)))
	}
	limit, minute := r.minutes.limit(MaxBytes), newFrame(1, make([]byte, r.periodBytes()))
	for i := range minutesPerWeek * 3 / 2 {
		if err := r.minutes.write(in, limit, minute); err != nil {
			t.Fatal(err)
		}
		if i%50 != 0 {
			continue
		}
		paths, _, _ := r.minutes.files(in)
		size := int64(0)
		for _, path := range paths {
			info, _ := in.fs.Stat(path)
			size += info.Size()
		}
		if size > limit || int(size)/len(minute) < min(i, minutesPerWeek) {
			t.Fatalf("after %d minutes the files have %d of them, in %d bytes", i, int(size)/len(minute), size)
		}
	}
}

// R1, R3: on a bad disk nothing waits, the last hour stays readable, older items stay, and the loss is reported.
func TestBadDisk(t *testing.T) {
	for _, fault := range []string{"full", "stalled"} {
		synctest.Test(t, func(t *testing.T) {
			var bad atomic.Bool
			recovered := make(chan struct{})
			fs := errorfs.Wrap(disk(t), errorfs.InjectorFunc(func(op errorfs.Op) error {
				switch {
				case op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData:
					t.Error("the record has synced")
				case bad.Load() && fault == "stalled":
					<-recovered
				case bad.Load() && op.Kind == errorfs.OpFileWrite:
					return syscall.ENOSPC
				}
				return nil
			}))
			start(fs).Close(nil)
			bad.Store(true)
			start(fs).Close(nil)
			r := start(fs)
			for range maxQueued + 40 {
				pass(r, Interval, 1)
			}
			if n, gaps := len(r.Points(t.Context(), time.Time{})), loadOf(t, r).Gaps; n != 360 || len(gaps) != 1 {
				t.Errorf("%s: %d points, and the gaps %v", fault, n, gaps)
			}
			bad.Store(false)
			close(recovered)
			pass(r, Interval, 1)
			mustTell(t, r, "items of its record (seconds): its disk was full, stalled or failing")
			mustTell(t, r, "m1 was stopped")
			r.Close(nil)
		})
	}
}

// R3: the record goes on after its folder was deleted, and after too many events.
func TestLossesAreNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := disk(t)
		r := start(fs)
		defer r.Close(nil)
		if err := fs.RemoveAll("data/record"); err != nil {
			t.Fatal(err)
		}
		for range 1000 {
			r.report(event.Unhealthy, "%v flaps\x1b\xff", ident.MemberID(2))
		}
		time.Sleep(time.Hour)
		r.report(event.Unhealthy, "later")
		for _, want := range []string{"another program deleted", "omits further ones for 1h", "later"} {
			mustTell(t, r, want)
		}
		if n := strings.Count(told(t, r), `m2 flaps\x1b\xff`); n != eventsPerHour {
			t.Errorf("%d events were kept", n)
		}
	})
}

// R3: any changed byte is reported, and costs at most its own frame. A file that was cut short is no damage.
func TestDamage(t *testing.T) {
	file := slices.Concat(frame(fileHeader), newFrame(1, []byte("a")), newFrame(2, []byte("bb")), newFrame(3, nil))
	for i := range file {
		damaged, frames := slices.Clone(file), 0
		damaged[i] ^= 0x10
		if err := eachFrame(damaged, func(frame) { frames++ }); err == nil || i >= len(fileHeader) && frames != 2 {
			t.Errorf("byte %d: %d frames, %v", i, frames, err)
		}
		if err := eachFrame(file[:i], func(frame) {}); err != nil {
			t.Errorf("cut at %d: %v", i, err)
		}
	}
}

// The files of release 0.5.0 stay readable.
func TestGolden(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := Open("m1", vfs.Default, "testdata/v1")
		mustTell(t, r, "m1 started with release 1.0\n"+
			"900 keys were deleted through m1 within 10 s, mostly Txn of /a/* by user u at ::1\n"+
			"a backup\nm1 was stopped")
		if load := loadOf(t, r); load.Members[0].Total.Calls[0].Calls != 7 || load.Clients[0].Deleted != 900 {
			t.Error(load)
		}
	})
}

// R5: among a million calls, the sample finds each shape of a heavy client, and the one call that deleted many keys.
func TestSampleFindsCulprits(t *testing.T) {
	var s Sampler
	for i := range 1_000_000 {
		if i%100_000 == 0 {
			s.Tick()
		}
		if i == 500_000 {
			s.Add(&row{Method: "DeleteRange", User: "once", Deleted: 50_000}, s.Weight(Cost(0, 0, 50_000)))
		}
		weight := s.Weight(1)
		if weight == 0 {
			continue
		}
		r := &row{Method: "Put", User: fmt.Sprint(i), Address: fmt.Sprint(i),
			Key: fmt.Append(nil, "/", i, "/x"), Calls: 1}
		switch i % 4 {
		case 0:
			r.User, r.Address, r.Key = "leak", "a", fmt.Append(nil, "/registry/pods/", i, "/x")
		case 1:
			r.User, r.Key = "herd", []byte("/hot/key")
		}
		s.Add(r, weight)
	}
	p := &holdfastpb.Period{}
	if s.moveTo(p); len(p.Clients) > 5000 {
		t.Errorf("%d calls were kept", len(p.Clients))
	}
	shrink(p, minPeriodBytes)
	got := map[string]float64{}
	for _, r := range p.Clients {
		got[describeClient(r)] = float64(r.Calls + r.Deleted)
	}
	for who, want := range map[string]float64{
		"Put of /registry/pods/* by user leak at a":         250_000,
		"Put of /hot/key by user herd at several addresses": 250_000,
		"DeleteRange by user once":                          50_000,
	} {
		if math.Abs(got[who]-want) > want*0.3 { // seven standard deviations
			t.Errorf("want about %v for %s in %v", want, who, got)
		}
	}
}

// A steady high load is no news, but a burst on top of it is.
func TestBurstsAreRelative(t *testing.T) {
	var b burst
	var began []int
	for i, amount := range append(slices.Repeat([]float64{1000, 2000}, 50), 20_000, 20_000, 1000) {
		p := &holdfastpb.Period{Start: int64(i), Point: &holdfastpb.Point{Time: int64(i + 1)}}
		if r := b.observe(deletionRule, p, amount, nil); r != nil && r.start == p.Start {
			began = append(began, i)
		}
	}
	if !slices.Equal(began, []int{0, 100}) {
		t.Errorf("bursts began at %v", began)
	}
}

// Follow shows a thing once, whichever member reports it, but shows its repetition.
func TestFollowShowsOnce(t *testing.T) {
	lost := func(at int64, member, peer string) *holdfastpb.RecordedEvent {
		return &holdfastpb.RecordedEvent{Time: at, Kind: string(event.LinkLost), Member: member, Peer: peer}
	}
	shown := shownEvents{}
	first := shown.add([]*holdfastpb.RecordedEvent{lost(1000, "m1", "m2")})
	second := shown.add([]*holdfastpb.RecordedEvent{lost(900, "m2", "m1"), lost(5000, "m1", "m2")})
	if len(first) != 1 || len(second) != 1 || second[0].Time != 5000 {
		t.Errorf("%v, then %v", first, second)
	}
}

// A handover explains the election that follows it at once, and no later one.
func TestHandoverExplainsElection(t *testing.T) {
	for at, want := range map[int64]string{1010: "won, because of a stop", 60_000: "won, because of a timeout"} {
		story := Story(&holdfastpb.EventsRequest{}, []*holdfastpb.EventsResponse{{Events: []*holdfastpb.RecordedEvent{
			{Time: 1000, Kind: string(event.Handover), Subject: "s", Cause: "of a stop"},
			{Time: at, Kind: string(event.Elected), Subject: "s", Text: "won", Cause: "of a timeout"},
		}}})
		if got := story.Events[len(story.Events)-1].Text; got != want {
			t.Errorf("at %d: %s", at, got)
		}
	}
}
