package main

import "testing"

func TestGCPercent(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct {
		name                  string
		live, scanned, second uint64
		want                  int
	}{
		{"a new member", 0, 0, 0, maxGCPercent},
		{"a small heap", 10 * mib, 6 * mib, mib, 100},
		{"full caches", 50 * mib, 8 * mib, 80 * mib, 40},
		{"a hundred thousand watchers", 400 * mib, 300 * mib, mib, 75},
		{"very large caches", 100 << 30, 8 * mib, mib, minGCPercent},
		{"a high load", 100 * mib, 8 * mib, 200 * mib, 50},
		{"a higher load than any", 100 * mib, 8 * mib, 2000 * mib, 80},
	} {
		if got := gcPercent(c.live, c.scanned, c.second, 20*mib, 0.001); got != c.want {
			t.Errorf("%s: %d, want %d", c.name, got, c.want)
		}
	}
}

func TestCostlyCollectionsAreRare(t *testing.T) {
	const mib = 1 << 20
	var cost collectionCost
	for second := range 100 { // a collection of 15 ms in every other second
		cost.update(uint64(second/2), 0.015*float64(second/2))
	}
	if got := gcPercent(100*mib, 8*mib, 60*mib, 20*mib, cost.each); got < 59 || got > 60 {
		t.Errorf("GOGC is %d, want 60 for one collection in a second", got)
	}
}
