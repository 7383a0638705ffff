package rows

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"holdfast/bench/chart"
	"holdfast/bench/faults"
	"holdfast/bench/stats"
	"holdfast/bench/systems"
)

// TestMain allows the test binary to be etcd and the floor, like the program bench.
func TestMain(m *testing.M) {
	ServeIfAsked()
	if err := os.Chdir(".."); err != nil { // kube-apiserver is found from the module's directory
		panic(err)
	}
	os.Exit(m.Run())
}

// smokeScale is very little work.
var smokeScale = scale{Operations: 400, Single: 20, Preload: 100, List: 200, Lists: 10, Keys: 1000, Many: 1500, Loading: time.Minute,
	Overwrites: 300, Paced: 200 * time.Millisecond, Reading: 100 * time.Millisecond, Settle: 100 * time.Millisecond,
	Watchers: 150, Fans: 5, Own: 150, Behind: 450, Laggards: 2, Leases: 100, Horizon: 8 * time.Second,
	Cluster: 2 * time.Second, Compaction: 400 * time.Millisecond, FewPods: true, ClusterPart: 50, RealPods: 40, Timeline: 1500 * time.Millisecond, Fault: 4 * time.Second,
	Uses:      40,
	Megabytes: 1, Pairs: 1, Kills: 1, Stops: 1, Careless: carelessScale{Keys: 1000, Bytes: 100_000, Guessers: 2, Lasting: 100 * time.Millisecond}}

// smokeRows is the number of rows that run at the same time. They mostly wait.
const smokeRows = 3

// TestSmoke checks that every row runs with both systems and returns a positive figure for each
// metric. The values are meaningless. With BENCH_PEER=etcd, both systems are etcd.
func TestSmoke(t *testing.T) {
	s := settings{binary: os.Getenv("HOLDFAST_BINARY"), repeats: 1, scale: smokeScale}
	peer := os.Getenv("BENCH_PEER") == "etcd"
	if peer {
		s.binary = "not started"
	}
	compared, err := bothSystems(s)
	if err != nil {
		t.Fatal(err)
	}
	if peer {
		compared[0].Command = compared[1].Command // with another name, which determines the data directory
	}
	// This row limits the whole process to one core, so no other row runs beside it.
	const oneCore = "put-one-core"
	t.Run(oneCore, func(t *testing.T) { smoke(t, s, compared, oneCore) })

	var running errgroup.Group
	running.SetLimit(smokeRows)
	run := func(name string, test func(*testing.T)) {
		running.Go(func() error { t.Run(name, test); return nil })
	}
	run(faultGroup, func(t *testing.T) {
		if err := faults.CheckMachine(t.TempDir()); err != nil {
			t.Skipf("it needs root, and ip and nft (apt install iproute2 nftables): %v", err)
		}
		// One row for each way to make a fault. etcd keeps the clients of that member, so it shows the effect.
		for _, l := range smoke(t, s, compared, "fault-follower-log,fault-follower-cut") {
			if l.Metric == "served after 3 s" && l.Peer > 90 {
				t.Errorf("%s: the fault has no effect: %s serves %v %%", l.Row, compared[1].Name, l.Peer)
			}
		}
	})
	for _, r := range slices.Backward(rows) { // the last rows take longest
		// Other rows have the requests and the numbers of members of these.
		repeated := slices.Contains([]string{"kube-5k", "kube-20k", "kube-100k"}, r.name) || strings.HasSuffix(r.name, "kB") || strings.HasSuffix(r.name, "-tenth")
		repeated = repeated || strings.HasPrefix(r.name, spaceGroup+"-") && r.name != "space-names"
		if repeated || r.name == oneCore || strings.HasPrefix(r.name, faultGroup+"-") {
			continue
		}
		run(r.name, func(t *testing.T) {
			if _, err := systems.FindAPIServer(); r.name == "kube-apiserver" && err != nil {
				t.Skipf("it needs kube-apiserver (scripts/needs.sh kubernetes): %v", err)
			}
			for _, l := range smoke(t, s, compared, r.name) {
				// The rows of Kubernetes fail if an event or a conflict is missing. For etcd, they leave the mark open.
				if l.Open != "" && strings.HasPrefix(r.name, kubeGroup+"-") {
					t.Errorf("%s, %s: %s", l.Row, l.Metric, l.Open)
				}
			}
		})
	}
	_ = running.Wait() // the subtests report their failures
}

// smoke runs rows and returns the lines of their report.
func smoke(t *testing.T, s settings, compared []systems.System, names string) []line {
	t.Helper()
	some, err := chooseRows(names)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	report, err := measure(t.Context(), s, dir, compared, some)
	if err != nil {
		t.Fatal(err)
	}
	lines, err := report.lines()
	if err != nil {
		t.Fatal(err)
	}
	marked := 0
	for _, l := range lines {
		// Only Holdfast turns clients away, which a busy machine can cause.
		alone := l.Metric == turnedAwayMetric || slices.ContainsFunc(some, func(r row) bool { return r.name == l.Row && r.alone }) ||
			slices.ContainsFunc(carelessLoads, func(c careless) bool { return c.ours && l.Metric == "beside "+c.name })
		// So little work may take less than a tick of the CPU clock, and need no additional memory and no write.
		mayBeZero := strings.HasPrefix(l.Metric, "cpu") || strings.HasPrefix(l.Metric, "memory") || strings.HasPrefix(l.Metric, "written")
		if l.Open == "" && (l.Holdfast <= 0 || l.Peer <= 0 && !alone) && !mayBeZero {
			t.Errorf("%s, %s: %v against %v", l.Row, l.Metric, l.Holdfast, l.Peer)
		}
		if l.Row == "members-put" && l.Metric == "cpu/op" && l.Floor <= 0 {
			t.Errorf("%s, %s: the floor has %v", l.Row, l.Metric, l.Floor)
		}
		marked += l.marks
	}
	marks, err := readMarks(goalsFile)
	if err != nil {
		t.Fatal(err)
	}
	marks = slices.DeleteFunc(slices.Concat(bounds(s), marks, report.marks), func(m mark) bool {
		leftOut := floods[len(s.scale.Careless.floods(systems.ClusterSize)):]
		return !slices.ContainsFunc(some, func(r row) bool { return r.name == m.Row }) ||
			slices.ContainsFunc(leftOut, func(f flood) bool {
				return strings.HasSuffix(m.Metric, f.scene(systems.ClusterSize))
			})
	})
	if marked != len(marks) {
		t.Errorf("%d of %d marks were held against a metric", marked, len(marks))
	}
	if len(report.timelines) > 0 {
		path := filepath.Join(dir, "chart.svg")
		err := chart.Write(path, []string{compared[0].Name, compared[1].Name}, report.timelines)
		if drawn, _ := os.ReadFile(path); err != nil ||
			bytes.Count(drawn, []byte("<polyline")) != len(report.timelines) || bytes.Contains(drawn, []byte("NaN")) {
			t.Errorf("the chart: %v\n%s", err, drawn)
		}
	}
	if i := slices.IndexFunc(lines, func(l line) bool { return l.Row == "members-put-1" && l.Metric == "latency p50" }); i >= 0 {
		if least := stats.Milliseconds(cloudSync + cloudRoundTrip); min(lines[i].Holdfast, lines[i].Peer,
			lines[i].Floor) < least {
			t.Errorf("a put takes %v, %v and %v ms, which is less than the delays of %v ms", lines[i].Holdfast, lines[i].Peer, lines[i].Floor, least)
		}
	}
	var table, json bytes.Buffer
	if err := report.writeTable(&table); err != nil {
		t.Fatal(err)
	}
	if err := report.writeJSON(&json); err != nil {
		t.Fatal(err)
	}
	for _, r := range some {
		if !strings.Contains(table.String(), r.name) || !strings.Contains(json.String(), r.name) {
			t.Errorf("row %s is not printed", r.name)
		}
	}
	t.Logf("\n%s", table.String())
	return lines
}
