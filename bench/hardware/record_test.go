package main

import "testing"

// A record has the build's and etcd's figures, but no latency of a request to which etcd has never got.
func TestRecorded(t *testing.T) {
	const median = "put: median in ms"
	results := [roles]result{with("put", timed(1000, 1)), with("put", timed(1000, 2)), with("put", timed(1000, 3))}
	if f := recorded(results); f.Holdfast[median] != 1 || f.Etcd[median] != 3 {
		t.Errorf("the figures are %v", f)
	}
	results[etcd] = result{}
	f := recorded(results)
	if _, has := f.Etcd[median]; has || f.Etcd["put: % failed"] != 100 {
		t.Errorf("etcd's figures are %v", f.Etcd)
	}
}
