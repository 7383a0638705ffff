package mvcc

import (
	"fmt"
	"math/rand"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// A check that changes its view between random writes, compactions and sweeps reports no damage.
func TestCheckAcrossViews(t *testing.T) {
	if testing.Short() {
		t.Skip("it has one goroutine")
	}
	r, m := rand.New(rand.NewSource(1)), newModel()
	w := newHarness(t, vfs.NewMem(), Options{StepChanges: 3, RewriteVersions: 1})
	change := func(int) error {
		for range 3 {
			w.play(r, m)
		}
		switch r.Intn(8) {
		case 0:
			w.prune(nil)
		case 1:
			w.rewrite(func() {})
		}
		_, err := w.s.CompactStep(nil)
		return err
	}
	renewed := 0
	for range 40 {
		for range 10 {
			w.play(r, m)
		}
		totals, err := w.s.CheckThrottled(CheckOptions{
			Pause: change, Report: func(problem string) { t.Error(problem) }, MayPin: func() int64 { return 0 },
		})
		if err != nil {
			t.Fatal(err)
		}
		if !totals {
			renewed++
		}
	}
	if renewed < 10 {
		t.Errorf("only %d checks have changed their view", renewed)
	}
}

// A check lets go of compacted versions at once, unless it may pin them. Either way it finds damage further on.
func TestCheckReleasesGarbage(t *testing.T) {
	for _, mayPin := range []int64{100_000, 10_000_000} {
		w := newHarness(t, vfs.NewMem(), Options{})
		noise, value := rand.New(rand.NewSource(1)), make([]byte, 10_000)
		for i := range 200 {
			noise.Read(value)
			w.put(fmt.Sprint("k", i%10), string(value))
		}
		rowOfY := []byte("\x0a\x01y\x10\x02\x18\x02\x20\x01")
		if err := w.db.Set(appendVersionKey(nil, []byte("z"), 2), rowOfY, pebble.NoSync); err != nil {
			t.Fatal(err)
		}
		pauses, found, size := 0, false, uint64(0)
		totals, err := w.s.CheckThrottled(CheckOptions{
			MayPin: func() int64 { return mayPin },
			Report: func(problem string) { found = found || strings.Contains(problem, `row of "z"`) },
			Pause: func(int) error {
				switch pauses++; pauses {
				case 1:
					w.compact(w.s.Revision())
					w.deleteAll()
				case 2:
					w.reclaim()
					size = w.db.Bytes().Versions
				}
				return nil
			},
		})
		if err != nil || !found {
			t.Fatalf("the damage was found: %v; %v", found, err)
		}
		if pins := mayPin > 2_000_000; totals != pins || (size > 500_000) != pins {
			t.Errorf("with %d bytes allowed, the store has %d; totals were compared: %v", mayPin, size, totals)
		}
	}
}
