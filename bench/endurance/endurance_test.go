package endurance

import (
	"encoding/xml"
	"errors"
	"fmt"
	"maps"
	"os"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/bench/faults"
	"holdfast/bench/systems"
	"holdfast/internal/testkit/launch"
	"holdfast/internal/testkit/ledger"
)

// TestMain allows the test binary to be etcd.
func TestMain(m *testing.M) {
	systems.ServeEtcdIfAsked()
	os.Exit(m.Run())
}

// steadyRun returns a run of 30 minutes in which nothing rises, after change has been applied to each reading.
func steadyRun(change func(r *reading, minute float64)) *enduranceRun {
	run := &enduranceRun{system: "holdfast", lasting: 30 * time.Minute, megabytes: 8}
	for second := int64(0); second < 1800; second += 10 {
		r := reading{at: time.Duration(second) * time.Second, retained: 100e6,
			written: 8e6 * second, served: 300 * second}
		for i := range r.members {
			r.members[i] = memberReading{store: 300e6, memory: 200e6, descriptors: 50, cpu: r.at / 5}
		}
		change(&r, r.at.Minutes())
		run.readings = append(run.readings, r)
	}
	return run
}

// Each of the rules E2 to E5 fails for its violation, and not for what is harmless.
func TestEnduranceRules(t *testing.T) {
	shrinks := func(dataAt, storeAt float64) func(*reading, float64) {
		return func(r *reading, minute float64) {
			if minute >= dataAt {
				r.retained = 0
			}
			for i := range r.members {
				if minute >= storeAt {
					r.members[i].store = 1e6
				}
			}
		}
	}
	previous := steadyRun(func(*reading, float64) {})
	for i, c := range []struct {
		want   string
		change func(r *reading, minute float64)
	}{
		{"<nil> []", func(r *reading, m float64) { r.members[0].memory = int64(min(m, 15) * 15e6) }},
		{"<nil> []", shrinks(10, 14)},
		{"the bound is 268 MB", shrinks(10, 16)},
		{"the bound is 468 MB", func(r *reading, _ float64) { r.members[2].store = 470e6 }},
		{"leader's memory, MB keeps rising", func(r *reading, m float64) { r.members[0].memory += int64(m * 4e6) }},
		{"follower's descriptors keeps rising", func(r *reading, m float64) { r.members[1].descriptors += int(2 * m) }},
		{"<nil> [the leader's CPU per request, µs keeps rising",
			func(r *reading, m float64) { r.members[0].cpu += time.Duration(m * m * 2e8) }},
		{"<nil> []", func(r *reading, _ float64) { r.members[0].cpu = r.members[0].cpu * 14 / 10 }},
		{"<nil> [the leader's CPU per request, µs is worse", func(r *reading, _ float64) { r.members[0].cpu *= 2 }},
		{"<nil> []", func(r *reading, _ float64) { r.written = r.written * 7 / 10 }},
		{"<nil> [the write rate is worse", func(r *reading, _ float64) { r.written = r.written * 6 / 10 }},
		{"only 2.0 of 8 MB", func(r *reading, _ float64) { r.written /= 4 }},
		{"follower's memory, MB is worse", func(r *reading, _ float64) { r.members[1].memory = 300e6 }},
		{"failed attempts", func(r *reading, _ float64) { r.failed = r.served / 100 }},
	} {
		run := steadyRun(c.change)
		got := fmt.Sprint(run.judge(), run.findings(previous))
		if !strings.Contains(got, c.want) {
			t.Errorf("case %d: %q lacks %q", i, got, c.want)
		}
	}
}

// A ledger accepts a repeated write, counts the retained data, and finds a key that was lost or changed (E1).
func TestEnduranceLedger(t *testing.T) {
	ctx := t.Context()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	s, err := systems.Etcd("etcd")
	must(s, err)
	c, err := launch.StartCluster(ctx, launch.Config{Server: s.Server, Size: 1, Dir: t.TempDir()})
	must(c, err)
	defer c.Close()
	client, err := clientv3.New(c.ClientConfig())
	must(client, err)
	defer client.Close()

	l := &serialLedger{prefix: "/", keys: ledger.Keys{}, retained: &retainedData{}}
	must(nil, l.write(ctx, client, "/a", randomBytes(1000)))
	unanswered := &serialLedger{l.prefix, l.serial, maps.Clone(l.keys), &retainedData{}}
	must(nil, unanswered.write(ctx, client, "/a", []byte("2")))
	must(nil, l.write(ctx, client, "/a", []byte("2")))
	must(nil, l.verify(ctx, client))
	const live = int64(len("/a2/serial2") + 2*versionOverhead)
	for _, want := range []int64{2*live + 999, live} {
		if got, _ := l.retained.compact(l.keys["/a"].Revision); got != want {
			t.Errorf("%d bytes are retained, want %d", got, want)
		}
	}

	must(client.Delete(ctx, "/a"))
	lost := l.verify(ctx, client)
	must(client.Put(ctx, "/a", "2"))
	for i, err := range []error{lost, l.verify(ctx, client), l.write(ctx, client, "/a", nil)} {
		if !errors.Is(err, errViolation) {
			t.Errorf("violation %d: %v", i, err)
		}
	}
}

// A very short run keeps E1 through its rolling restart, and draws a chart.
func TestEnduranceRuns(t *testing.T) {
	if err := faults.CheckMachine(t.TempDir()); err != nil {
		t.Skipf("it needs root, and ip and nft (apt install iproute2 nftables): %v", err)
	}
	e := endurance{lasting: 5 * time.Second, megabytes: 1, dir: t.TempDir()}
	ours, err := systems.Holdfast("holdfast", os.Getenv("HOLDFAST_BINARY"))
	if err != nil {
		t.Fatal(err)
	}
	r := &enduranceRun{system: ours.Name, lasting: e.lasting}
	if err := errors.Join(e.run(t.Context(), ours, r), r.judge()); err != nil || r.last().written == 0 {
		t.Fatalf("after %d bytes: %v", r.last().written, err)
	}
	var drawn struct {
		Lines []struct{} `xml:"g>polyline"`
	}
	if err := xml.Unmarshal(enduranceChart([]*enduranceRun{r}), &drawn); err != nil || len(drawn.Lines) != 3 {
		t.Errorf("the chart has %d lines: %v", len(drawn.Lines), err)
	}
}
