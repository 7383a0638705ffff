package main

import (
	"errors"
	"io"
	"slices"
	"testing"
	"time"
)

// timed returns 1,000 requests of 10 ms, of which some take another time.
func timed(some int, milliseconds time.Duration) outcome {
	o := outcome{count: 1000, took: slices.Repeat([]time.Duration{10 * time.Millisecond}, 1000)}
	for i := range some {
		o.took[i] = milliseconds * time.Millisecond
	}
	return o
}

func failing(failed int) outcome { return outcome{count: 1000, failed: failed} }

func with(kind string, o outcome) result { return result{outcomes: map[string]outcome{kind: o}} }

func costing(r result, c costs) result { return result{outcomes: r.outcomes, costs: c} }

// Each rule passes what is within it, and fails what is beyond it. etcd's figures decide nothing.
func TestJudge(t *testing.T) {
	put := func(o outcome) result { return with("put", o) }
	worse := func(figures ...string) (findings []string) {
		for _, f := range figures {
			findings = append(findings, f+" is worse than with the release")
		}
		return findings
	}
	good, slow := put(timed(0, 0)), put(timed(1000, 500))
	cheap := costing(good, costs{100, 100, 100, 1000})
	for _, c := range []struct {
		name                 string
		build, release, etcd result
		want                 []string
	}{
		{"equal", good, good, good, nil},
		{"a little slower", put(timed(1000, 15)), good, good, nil},
		{"median", put(timed(1000, 16)), good, slow, worse("put: median in ms")},
		{"p90", put(timed(110, 20)), good, slow, worse("put: p90 in ms")},
		{"p99", put(timed(15, 35)), good, slow, worse("put: p99 in ms")},
		{"within the sampling error", put(timed(12, 500)), good, good, nil},
		{"only etcd is faster", slow, slow, good, nil},
		{"one failure", put(failing(1)), good, put(failing(9)), worse("put: % failed")},
		{"more failures", put(failing(9)), put(failing(7)), good, worse("put: % failed")},
		{"the release fails as often", put(failing(100)), put(failing(90)), good, nil},
		{"all servers fail", put(failing(1000)), put(failing(1000)), result{}, []string{"put never succeeds"}},
		{"never reached", result{}, result{}, good, []string{"put never succeeds"}},
		{"the others never reach it", good, result{}, result{}, nil},
		{"only etcd is cheaper", costing(good, costs{125, 135, 150, 1750}), cheap, good, nil},
		{"costs have risen", costing(good, costs{126, 136, 151, 1751}), cheap, good,
			worse("syncs a second", "kB written a second", "ms of CPU a second", "kB of zeros in all")},
	} {
		if got := judge([roles]result{c.build, c.release, c.etcd}); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

// A pair fails if a finding recurs (W4), or if it cannot be measured. A later pair that passes does not hide that.
func TestRepetition(t *testing.T) {
	good, slow, failed := with("put", timed(0, 0)), with("put", timed(1000, 50)), with("put", failing(1))
	for _, c := range []struct {
		name   string
		runs   []result // of the build; a further run has an error
		passed bool
	}{
		{"good", []result{good}, true},
		{"slow once", []result{slow, good}, true},
		{"two different findings", []result{slow, failed}, true},
		{"slow twice", []result{slow, slow}, false},
		{"no first run", nil, false},
		{"no second run", []result{slow}, false},
	} {
		measure := func(p pair, r role) (next result, err error) {
			if r != build || p.name == "later" {
				return good, nil
			}
			if len(c.runs) == 0 {
				return result{}, errors.New("it does not start")
			}
			next, c.runs = c.runs[0], c.runs[1:]
			return next, nil
		}
		check := func(p pair) ([]string, error) { return compare(io.Discard, p, measure) }
		passed := compareAll(t.Context(), io.Discard, []pair{{name: c.name}, {name: "later"}}, check)
		if passed != c.passed || len(c.runs) > 0 {
			t.Errorf("%s: passed is %v, and %d runs are left", c.name, passed, len(c.runs))
		}
	}
}
