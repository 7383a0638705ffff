package record

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/state/machine"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/testkit/virtualtime"
)

// A deletion is judged by what the store has lost.
func TestDeletionsBySizeOfStore(t *testing.T) {
	for name, c := range map[string]struct {
		stored, deleted, created int64 // the last two in each period
		periods                  int
		want                     string
	}{
		"nearly all":                  {201, 200, 0, 1, "200 keys were deleted"},
		"a tenth":                     {2000, 200, 0, 1, "200 keys were deleted"},
		"less than a tenth":           {2000, 199, 0, 1, ""},
		"slowly":                      {201, 10, 0, 8, "80 keys were deleted"},
		"growing into a burst":        {900, 100, 0, 8, "800 keys were deleted"},
		"a few":                       {9, 9, 0, 1, ""},
		"a queue of waiters":          {65, 15, 15, 10, ""},
		"locks":                       {3, 2, 2, 100, ""},
		"locks while the store grows": {3, 2, 9, 100, ""},
		"many of a large store":       {1e6, 500, 0, 1, "500 keys were deleted"},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			r := start(disk(t))
			defer r.Close(nil)
			pass(r, Interval, 0)
			for range c.periods {
				for range c.deleted {
					c.stored--
					d := machine.Deletion{Deleted: mvcc.Deleted{Keys: 1, Prefix: []byte("/shop/k")},
						Revision: 5, Wall: time.Now().UnixNano(), KeysBefore: c.stored + 1, KeysLeft: c.stored}
					r.Calls.AddDeletion(d)
					r.Calls.AddChanges(nil, []machine.Deletion{d})
				}
				c.stored += c.created
				pass(r, Interval, 0)
			}
			var totals []string
			for _, e := range storyOf(t, r) {
				total, _, _ := strings.Cut(e.Text, " within")
				totals = append(totals, total)
			}
			if strings.Join(totals, ", ") != c.want {
				t.Errorf("%s: the events are %q, want %q", name, totals, c.want)
			}
		})
	}
}

// Programs that lose keys at about the same time get an event each, whether they reach a burst or not.
func TestLossesOfTwoPrograms(t *testing.T) {
	for _, keys := range [][2]int64{{200, 200}, {200, 600}, {600, 200}, {600, 600}} {
		for _, apart := range []bool{false, true} {
			for _, expires := range []bool{false, true} {
				virtualtime.Test(t, func(t *testing.T) {
					r := start(disk(t))
					defer r.Close(nil)
					pass(r, Interval, 0)
					stored, want := int64(1500), map[string]int64{"/a/": keys[0], "/b/": keys[1]}
					remove := func(prefix string, keys int64) {
						d := machine.Deletion{Deleted: mvcc.Deleted{Keys: keys, Prefix: []byte(prefix)}, Revision: 5,
							Wall: time.Now().UnixNano(), Expired: prefix == "",
							KeysBefore: stored, KeysLeft: stored - keys}
						if stored -= keys; !d.Expired {
							r.Calls.AddDeletion(d)
						}
						r.Calls.AddChanges(nil, []machine.Deletion{d})
					}
					if expires {
						remove("", 250) // a follower does not report it
					}
					if remove("/a/", keys[0]); apart {
						pass(r, Interval, 0)
					}
					remove("/b/", keys[1])
					pass(r, Interval, 0)
					pass(r, Interval, 0)
					events := storyOf(t, r)
					wrong := func(e *recorded) bool { return e.Amount != want[e.Topic] || e.Lasts }
					if len(events) != 2 || events[0].Topic == events[1].Topic || slices.ContainsFunc(events, wrong) {
						t.Errorf("%v keys, apart: %v, expiry: %v: the events are %v", keys, apart, expires, events)
					}
				})
			}
		}
	}
}

// The advice for a loss goes back to its first deletion, and not to a stray one. A burst's event replaces the loss's.
func TestLossAfterStrayDeletion(t *testing.T) {
	for more, want := range map[int64]string{1: "101 keys", 550: "650 keys"} {
		virtualtime.Test(t, func(t *testing.T) {
			r := start(disk(t))
			defer r.Close(nil)
			pass(r, Interval, 0)
			d := machine.Deletion{KeysLeft: 700}
			remove := func(prefix string, keys int64) {
				d = machine.Deletion{Deleted: mvcc.Deleted{Keys: keys, Prefix: []byte(prefix)},
					Revision: d.Revision + 1, Wall: time.Now().UnixNano(),
					KeysBefore: d.KeysLeft, KeysLeft: d.KeysLeft - keys}
				r.Calls.AddDeletion(d)
				d.Keys = min(d.Keys, 100) // only the burst counts keys that were created meanwhile
				r.Calls.AddChanges(nil, []machine.Deletion{d})
				pass(r, Interval, 0)
			}
			remove("/app/", 1)
			remove("/jobs/", 1)
			remove("/app/", 100)
			remove("/app/", more)
			pass(r, Interval, 0)
			events := storyOf(t, r)
			if len(events) != 1 || !strings.HasPrefix(events[0].Text, want) ||
				!strings.Contains(events[0].Text, "--at=2 ") {
				t.Errorf("want %s from revision 3: %v", want, events)
			}
		})
	}
}

// The same load stands out at a quiet member, and not at a busier one.
func TestLoadByUsualLoad(t *testing.T) {
	for usual, want := range map[float32]bool{20: true, 3000: false} {
		virtualtime.Test(t, func(t *testing.T) {
			r := start(disk(t))
			defer r.Close(nil)
			for _, calls := range []float32{usual, usual, usual, 6000, usual} {
				pass(r, Interval, 0, &row{Method: "Put", Key: []byte("/hot"), Calls: calls})
			}
			if got := told(t, r); strings.Contains(got, "rose to 6,000 calls") != want {
				t.Errorf("with usually %v calls:\n%s", usual, got)
			}
		})
	}
}

// The first refusal of a trusted certificate is an incident. That of a stranger is none.
func TestRefusedCertificateIsNamedAtOnce(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		r := start(disk(t))
		defer r.Close(nil)
		for _, user := range []string{"shop", ""} {
			f := Failure{Reason: "it is revoked", Connection: true, Denied: true, User: user}
			r.Calls.AddFailure(f, func() *row { return &row{User: user} })
		}
		pass(r, Interval, 0)
		if got := storyOf(t, r); len(got) != 1 || !strings.Contains(got[0].Text, "certificate of shop: it is revoked") {
			t.Error(got)
		}
	})
}

// Each crash counts once and for crashWindow, also in a restart loop. A clean stop never counts.
func TestCrashesAgainstLedger(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		random, fs := rand.New(rand.NewPCG(1, 0)), disk(t)
		var ledger []time.Time
		for run := range 120 {
			r := start(fs)
			if run%40 == 39 {
				time.Sleep(crashWindow / 2)
			}
			for len(ledger) > 0 && time.Since(ledger[0]) >= crashWindow {
				ledger = ledger[1:]
			}
			if got := r.countCrashes(); got != len(ledger) {
				t.Errorf("run %d counts %d crashes, want %d", run, got, len(ledger))
			}
			pass(r, Interval, 0)
			var failure error
			switch random.IntN(3) {
			case 0:
				fs = fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: random})
				ledger = append(ledger, time.Now())
			case 1:
				failure = errors.New("no good")
				ledger = append(ledger, time.Now())
			}
			r.Close(failure)
			time.Sleep(time.Duration(1+random.IntN(100)) * time.Second)
		}
		mustTell(t, Open("m1", fs, "data/record"), "restart loop")
	})
}
