package main

import (
	"io"
	"maps"
	"slices"
	"testing"
)

// A bound fails a pair that is within all margins, and so does a missing figure.
func TestBounds(t *testing.T) {
	if _, err := pairsNamed(slices.Collect(maps.Keys(boundsOf))); err != nil {
		t.Error(err)
	}
	for _, c := range []struct {
		name     string
		ours     result
		findings int
	}{
		{"as fast as etcd", with("light put", timed(1000, 50)), 0},
		{"a little slower", with("light put", timed(1000, 51)), 1},
		{"too few requests for a p99", with("light put", outcome{count: 1}), 1},
	} {
		findings, err := compare(io.Discard, pair{name: "defrag@sd-card"}, func(_ pair, r role) (result, error) {
			if r == etcd {
				return with("light put", timed(1000, 50)), nil
			}
			return c.ours, nil
		})
		if len(findings) != c.findings || err != nil {
			t.Errorf("%s: %q, %v", c.name, findings, err)
		}
	}
}

// A trade-off frees one cost of one pair from the release's figure, but not from etcd's.
func TestTradeOffs(t *testing.T) {
	spending := func(c costs) result { return costing(with("update pod", timed(0, 0)), c) }
	for _, c := range []struct {
		pair     string
		ours     costs
		findings int
	}{
		{"reboot@hard-disk", costs{flushes: 70}, 0},
		{"reboot@hard-disk", costs{flushes: 90}, 1},
		{"reboot@hard-disk", costs{writtenKB: 70}, 1},
		{"reboot@fast", costs{flushes: 70}, 1},
	} {
		results := [roles]result{spending(c.ours), spending(costs{flushes: 30}), spending(costs{flushes: 70})}
		if findings := judgePair(c.pair, results); len(findings) != c.findings {
			t.Errorf("%s with the costs %v: %q", c.pair, c.ours, findings)
		}
	}
}
