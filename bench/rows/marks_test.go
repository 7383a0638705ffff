package rows

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"holdfast/bench/systems"
	"holdfast/internal/testkit/launch"
)

// TestMarks checks that every mark names a row, and how marks are compared.
func TestMarks(t *testing.T) {
	marks, err := readMarks(goalsFile)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range append(marks, bounds(settings{scale: fullScale})...) {
		if _, err := os.Stat(filepath.Join("..", m.page)); err != nil {
			t.Error(err)
		}
		if _, err := chooseRows(m.Row); err != nil {
			t.Error(err)
		}
	}
	for _, c := range []struct {
		mark           mark
		holdfast, etcd float64
		want           bool
	}{
		{mark{Ratio: 0.5}, 4, 10, true},
		{mark{Ratio: 0.5}, 6, 10, false},
		{mark{Ratio: 0.5, Value: 1}, 2, 10, false},
		{mark{Ratio: 0.5, Value: 1}, 0.9, 10, true},
		{mark{RatioAtLeast: 3}, 30, 10, true},
		{mark{RatioAtLeast: 3}, 29, 10, false},
		{mark{Value: 1.1}, 1.1, 2, true},
		{mark{Value: 1.1}, 1.2, 2, false},
		{mark{Rule: singlePutMark}, 0.24, 10, true},
		{mark{Rule: singlePutMark}, 0.26, 10, false},
	} {
		l := line{Holdfast: c.holdfast, Peer: c.etcd, Ratio: c.holdfast / c.etcd}
		if _, reached := c.mark.hold(l, 0.1); reached != c.want {
			t.Errorf("%+v with %v against %v: reached %v", c.mark, c.holdfast, c.etcd, reached)
		}
	}
	if _, err := readMarks([]byte(`[{"row":"put-1","rule":"a while"}]`)); err == nil {
		t.Error("a mark that nobody can hold was taken")
	}
}

// A run fails for a broken bound, and neither for a goal nor for what the manual does not promise.
func TestBoundsFailTheRun(t *testing.T) {
	for _, c := range []struct {
		flags, row, metric string
		ours, theirs       []float64
		fails              bool
	}{
		{"", "fault-leader-cut", "leases kept", []float64{100}, nil, false},
		{"-with --turn-clients-away=false", "fault-leader-cut", "leases kept", []float64{44}, nil, true},
		{"-json", "fault-leader-cut", "leases kept", []float64{100, 89, 100}, nil, true},
		{"", "fault-leader-cut", "leases kept", nil, nil, true},
		{"", "fault-leader-cut", "served", []float64{93}, nil, true},
		{"-lasting 6s", "fault-leader-cut", "served", []float64{93}, nil, false},
		{"-short", "space-hot", "store against bound", []float64{1.01}, nil, true},
		{"", "put-100", "cpu/op", []float64{90}, []float64{100}, false},
		{"", "memory", "RSS after reads", []float64{30}, []float64{100}, false},
		{"", "memory", "RSS after reads", []float64{35}, []float64{100}, true},
		{"-keys 1000", "memory", "RSS after reads", []float64{35}, []float64{100}, false},
		{"-peer other", "memory", "RSS after reads", []float64{100}, []float64{100}, false},
		{"-alone", "memory", "RSS after reads", []float64{100}, nil, false},
		{"-alone", "memory", "RSS after reads", []float64{2000}, nil, true},

		{"", "fault-leader-cut", "watch behind, longest", []float64{9000, 900, 900}, nil, false},
		{"", "fault-leader-cut", "watch behind, longest", []float64{3100, 3100, 900}, nil, true},
		{"-repeats 1", "fault-leader-cut", "watch behind, longest", []float64{3100}, nil, false},
		{"-repeats 3", "kube-5k", "cpu/write", []float64{99, 99, 120}, []float64{100, 100, 100}, false},
		{"-repeats 3", "kube-5k", "cpu/write", []float64{100, 100, 50}, []float64{100, 100, 100}, true},

		{"-baseline", "put-100", "cpu/op", []float64{151, 301}, []float64{100, 200}, true},
		{"-baseline", "put-100", "cpu/op", []float64{900, 149}, []float64{100, 100}, false},
		{"-peer other", "put-100", "cpu/op", []float64{900, 900}, []float64{100, 100}, false},
		{"-baseline", "kube-5k", "cpu/write", []float64{160, 160}, []float64{100, 100}, false},
	} {
		s, err := parse(strings.Fields(c.flags))
		if err != nil {
			t.Fatal(err)
		}
		both := []systems.System{{Server: launch.Server{Name: "holdfast"}}, {Server: launch.Server{Name: "etcd"}}}
		r := newReport(s, "", both)
		for _, m := range bounds(s) {
			if m.Row == c.row && m.Metric != c.metric {
				r.add(c.row, both[0], []figure{{metric: m.Metric, value: m.ValueAtLeast}})
			}
		}
		for i, values := range [][]float64{c.ours, c.theirs} {
			for _, v := range values {
				r.add(c.row, both[i], []figure{{metric: c.metric, unit: "µs", value: v}})
			}
		}
		if err := r.conclude(io.Discard); (err != nil) != c.fails {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// A bound that is judged by a median needs all the runs that were asked for.
func TestRepeatsApplyToLongRows(t *testing.T) {
	for flags, want := range map[string][2]int{"": {3, 1}, "-short": {1, 1}, "-short -repeats 5": {5, 5}} {
		s, err := parse(strings.Fields(flags))
		if err != nil {
			t.Fatal(err)
		}
		if got := [2]int{s.repeatsOf(row{}), s.repeatsOf(row{once: true})}; got != want {
			t.Errorf("with %q, a usual and a long row run %v times, want %v", flags, got, want)
		}
	}
}

// A reader can judge a median only by the runs behind it, and pairs only if they keep their order.
func TestLinesHaveEachRun(t *testing.T) {
	both := []systems.System{{Server: launch.Server{Name: "holdfast"}}, {Server: launch.Server{Name: "etcd"}}}
	r := newReport(settings{}, "", both)
	ours, theirs := []float64{3, 1, 2}, []float64{5, 6, 4}
	for i := range ours {
		r.add("put-100", both[0], []figure{{metric: "cpu/op", value: ours[i]}})
		r.add("put-100", both[1], []figure{{metric: "cpu/op", value: theirs[i]}})
	}
	lines, err := r.lines()
	if err != nil || len(lines) != 1 {
		t.Fatalf("%d lines: %v", len(lines), err)
	}
	if l := lines[0]; !slices.Equal(l.HoldfastRuns, ours) || !slices.Equal(l.PeerRuns, theirs) {
		t.Errorf("the runs are %v and %v, want %v and %v", l.HoldfastRuns, l.PeerRuns, ours, theirs)
	}
}

// Beside the baseline, times and rates are judged beyond their noise. Counts and extremes are not.
func TestSlowerThanBaseline(t *testing.T) {
	r := report{settings: settings{baseline: true}}
	for _, c := range []struct {
		metric, unit string
		ours, theirs float64
		want         bool
	}{
		{"cpu/op", "µs", 1.6, 1, true},
		{"cpu, get", "ms", 0.2, 0.1, true},
		{"latency p50", "ms", 2.4, 1, false},
		{"latency p50", "ms", 2.5, 1, true},
		{"latency p99", "ms", 34, 10, false},
		{"latency p99", "ms", 35, 10, true},
		{"compaction", "s", 1.6, 1, true},
		{"rate", "op/s", 700, 1000, false},
		{"rate", "op/s", 600, 1000, true},
		{"rate", "op/s", 0, 1000, true},
		{"rate", "op/s", 0, 0, false},
		{"longest put", "ms", 900, 10, false},
		{fdatasyncMetric, "ms", 900, 10, false},
		{"peak memory", "MiB", 900, 10, false},
	} {
		l := line{Metric: c.metric, Unit: c.unit,
			HoldfastRuns: []float64{c.ours, c.ours}, PeerRuns: []float64{c.theirs, c.theirs}}
		if r.slowerThanBaseline(l) != c.want {
			t.Errorf("%+v", c)
		}
	}
	for _, flags := range []string{"-baseline -alone", "-baseline -peer other", "-baseline -repeats 1"} {
		if _, err := parse(strings.Fields(flags)); err == nil {
			t.Errorf("%s is accepted", flags)
		}
	}
}

// The last release runs only for failures beyond their bound, and excuses those that it has as often.
func TestLastReleaseExcusesFailures(t *testing.T) {
	named := func(name string) systems.System { return systems.System{Server: launch.Server{Name: name}} }
	const row = "fault-loss"
	for _, c := range []struct {
		ours, release []float64 // served, in %
		fails         bool
	}{
		{[]float64{96, 96, 90}, nil, false},
		{[]float64{93, 93, 93}, []float64{98, 94, 98}, false},
		{[]float64{67, 67, 98}, []float64{98, 94, 98}, true},
		{[]float64{94, 94, 94}, []float64{100, 100, 100}, true},
	} {
		r := newReport(settings{scale: fullScale}, "", []systems.System{named("holdfast"), named("etcd")})
		for _, served := range c.ours {
			r.add(row, named("holdfast"), []figure{{metric: "served", value: served}})
			r.add(row, named("holdfast"), []figure{{metric: "leases kept", value: 100}})
		}
		if names, err := r.rowsWithFailures(); err != nil || slices.Contains(names, row) != (c.release != nil) {
			t.Errorf("%+v: the last release would run %q: %v", c, names, err)
		}
		for _, served := range c.release {
			r.add(row, named(releaseName), []figure{{metric: "served", value: served}})
		}
		if err := r.conclude(io.Discard); (err != nil) != c.fails {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
