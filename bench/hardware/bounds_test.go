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
