package matrix

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"holdfast/bench/faults"
	"holdfast/bench/systems"
	"holdfast/internal/testkit/launch"
)

// TestMain runs the tests in the module's directory, from which the clients are found.
func TestMain(m *testing.M) {
	if err := os.Chdir(".."); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}

// No client library loses a lease or a watch in a short fault of its member. Failed calls depend on the machine's speed.
func TestMatrix(t *testing.T) {
	err := faults.CheckMachine(t.TempDir())
	if err == nil {
		_, modules := os.Stat(nodeModules + "/etcd3")
		_, nginx := exec.LookPath("nginx")
		err = errors.Join(modules, nginx, exec.Command(python, "-c", "import etcd3, etcd3gw, patroni.dcs.etcd3").Run())
	}
	if err != nil {
		t.Skipf("it needs root, and what scripts/clients.sh installs: %v", err)
	}
	ours, err := systems.Holdfast("holdfast", os.Getenv("HOLDFAST_BINARY"))
	if err != nil {
		t.Fatal(err)
	}
	m := matrix{compared: []systems.System{ours}, dir: t.TempDir()}
	scenes, err := chooseScenes("^follower-(log|cut) 2.5s|^damaged-store")
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range scenes {
		t.Run(s.String(), func(t *testing.T) {
			t.Parallel()
			s.apiserver, s.aftermath, s.patience = false, 0, time.Minute
			if s.damages { // a cheaper form of the scene
				s.course.lasts, s.workload = 0, withRecipes
			}
			result, err := m.runOn(t.Context(), s, m.compared[0])
			if err != nil {
				t.Fatal(err)
			}
			for client, h := range result {
				if h[wrongReads] > 0 {
					t.Errorf("%s has read damaged data", client)
				}
				if h[lostLeases] > 0 || h[deadWatches] > 0 {
					t.Errorf("%s has lost %d leases and %d watches", client, h[lostLeases], h[deadWatches])
				}
			}
		})
	}
}

func TestWorseCells(t *testing.T) {
	for _, c := range []struct {
		kind         int
		ours, theirs []int
		worse        bool
	}{
		{failedCalls, []int{1}, []int{0}, true},
		{failedCalls, []int{42}, []int{40}, false},
		{failedCalls, []int{45, 0, 50}, []int{40, 30, 20}, true},
		{lostLeases, []int{1, 0, 0}, []int{0, 0, 0}, false},
		{wrongReads, []int{0, 0, 1}, []int{1, 1, 1}, true},
		{deadWatches, []int{2, 0, 2}, []int{1, 0, 0}, true},
	} {
		if isWorse(c.kind, c.ours, c.theirs) != c.worse {
			t.Errorf("%+v", c)
		}
	}
}

// A known cell is still printed, and excuses neither more harm nor another kind.
func TestKnownCells(t *testing.T) {
	m := matrix{compared: []systems.System{{Server: launch.Server{Name: "holdfast"}},
		{Server: launch.Server{Name: "etcd"}}}}
	for known, allowed := range knownCells {
		scenes, err := chooseScenes("^" + known.scene + "$")
		if err != nil {
			t.Fatal(err)
		}
		runs := [][]map[string]harm{{{known.client: {1, 1, 1}}}, {{known.client: {}}}}
		if lines, worse := m.compareRuns(scenes[0], runs); worse != 2 || strings.Count(lines, "known") != 1 {
			t.Errorf("%v: %d cells are worse:\n%s", known, worse, lines)
		}
		greatest := harm{
			failedCalls: int(scenes[0].course.lasts / callInterval),
			lostLeases:  len(leasesOf(known.client)),
		}
		for _, c := range []struct{ ours, theirs int }{
			{allowed.excess + 1, 0},
			{allowed.most + 1, max(0, allowed.most-3)},
			{greatest[known.kind], 0},
		} {
			runs[0][0][known.client] = harm{c.ours, c.ours, c.ours}
			runs[1][0][known.client] = harm{c.theirs, c.theirs, c.theirs}
			if lines, worse := m.compareRuns(scenes[0], runs); worse != 3 {
				t.Errorf("%v with %+v: %d cells are worse:\n%s", known, c, worse, lines)
			}
		}
	}
}
