package main

import (
	"io"
	"maps"
	"slices"
	"testing"
)

// A bound fails a pair that is no worse than the release, and so does a missing figure.
func TestBounds(t *testing.T) {
	if _, err := pairsNamed(slices.Collect(maps.Keys(boundsOf))); err != nil {
		t.Error(err)
	}
	for _, c := range []struct {
		pair     string
		ours     result
		findings int
	}{
		{"idle@zones", result{sentKB: 150}, 0},
		{"idle@zones", result{sentKB: 151}, 1},
		{"idle@zones", result{}, 1},
		{"registry@small-volume", result{costs: costs{flushes: 20}}, 0},
		{"registry@small-volume", result{costs: costs{flushes: 21}}, 1},
	} {
		findings, err := compare(io.Discard, pair{name: c.pair}, func(_ pair, r role) (result, error) {
			if r == etcd {
				return result{sentKB: 100}, nil
			}
			return c.ours, nil
		})
		if len(findings) != c.findings || err != nil {
			t.Errorf("%+v: %q, %v", c, findings, err)
		}
	}
}
