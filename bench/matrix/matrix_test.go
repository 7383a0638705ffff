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
		t.Skipf("it needs root, and what scripts/needs.sh clients installs: %v", err)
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

// etcd's harm is the bound. A release excuses failed calls and lost leases, and nothing else.
func TestWorseCells(t *testing.T) {
	m := matrix{compared: make([]systems.System, 3)}
	for _, c := range []struct {
		kind                int
		ours, etcd, release []int
		verdict             string
	}{
		{failedCalls, []int{1, 1}, []int{0, 0}, []int{0, 0}, "WORSE"},
		{failedCalls, []int{1, 1}, []int{0, 0}, []int{0, 1}, "trend"},
		{failedCalls, []int{42}, []int{40}, []int{0}, "trend"},
		{failedCalls, []int{60}, []int{40}, []int{45}, "WORSE"},
		{failedCalls, []int{40}, []int{40}, []int{45}, ""},
		{lostLeases, []int{1, 0, 0}, []int{0, 0, 0}, []int{0, 0, 0}, "trend"},
		{failedCalls, []int{500, 500, 0}, []int{0, 0, 0}, []int{0, 0, 0}, "WORSE"},
		{lostLeases, []int{1}, []int{0}, []int{1}, "trend"},
		{lostLeases, []int{3}, []int{0}, []int{1}, "WORSE"},
		{wrongReads, []int{0, 0, 1}, []int{1, 1, 1}, []int{1, 1, 1}, "WORSE"},
		{deadWatches, []int{2, 0, 2}, []int{1, 0, 0}, []int{2, 2, 2}, "WORSE"},
		{deadWatches, []int{2}, []int{2}, []int{2}, ""},
	} {
		runs := make([][]map[string]harm, len(m.compared))
		for i, counts := range [][]int{c.ours, c.etcd, c.release} {
			for _, count := range counts {
				var h harm
				h[c.kind] = count
				runs[i] = append(runs[i], map[string]harm{"client": h})
			}
		}
		lines, worse := m.compareRuns(runs)
		if verdict, _, _ := strings.Cut(strings.TrimSpace(lines), " "); verdict != c.verdict {
			t.Errorf("%+v gives %q", c, lines)
		}
		if (worse > 0) != (c.verdict == "WORSE") {
			t.Errorf("%+v has %d cells that block", c, worse)
		}
	}
}
