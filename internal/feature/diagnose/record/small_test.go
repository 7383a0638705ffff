package record

import (
	"errors"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// The same load stands out at a quiet member, and not at a busier one.
func TestLoadByUsualLoad(t *testing.T) {
	for usual, want := range map[float32]bool{20: true, 3000: false} {
		synctest.Test(t, func(t *testing.T) {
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
	synctest.Test(t, func(t *testing.T) {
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
	synctest.Test(t, func(t *testing.T) {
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
