package rows

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Every bound can fail "make release-check": some run has its row, with settings that its promise covers.
func TestReleaseCheckHasAllBounds(t *testing.T) {
	var checked []mark
	for _, s := range releaseRuns(t) {
		chosen, err := chooseRows(s.rows)
		if err == nil {
			err = checkFlagsApply(s.given, chosen)
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range bounds(s) {
			runs := slices.ContainsFunc(chosen, func(r row) bool { return r.name == m.Row })
			lacksEtcd := m.Ratio != 0 && s.alone
			if runs && m.page != "" && !lacksEtcd {
				checked = append(checked, m)
			}
		}
	}
	for _, m := range bounds(settings{}) {
		if !slices.ContainsFunc(checked, func(c mark) bool { return c.Row == m.Row && c.Metric == m.Metric }) {
			t.Errorf("no run checks %q of %s", m.Metric, m.Row)
		}
	}
}

// The rows with goals are those that we keep fast, so each is compared with the baseline.
func TestReleaseCheckHasTheBaseline(t *testing.T) {
	var compared []row
	for _, s := range releaseRuns(t) {
		chosen, err := chooseRows(s.rows)
		if err != nil {
			t.Fatal(err)
		}
		if s.baseline {
			compared = append(compared, chosen...)
		}
	}
	for _, r := range rows {
		if !r.extra && !r.large && !slices.ContainsFunc(compared, func(c row) bool { return c.name == r.name }) {
			t.Errorf("no run compares %s with the baseline", r.name)
		}
	}
}

// releaseRuns returns the settings of each run of "make release-check".
func releaseRuns(t *testing.T) (runs []settings) {
	out, err := exec.Command("../scripts/suites.sh", "smallest", "bench").Output()
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join("..", strings.TrimPrefix(strings.TrimSpace(string(out)), "BENCH_RUNS=")))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		flags := strings.Fields(line)
		if len(flags) == 0 || strings.HasPrefix(flags[0], "#") {
			continue
		}
		s, err := parse(flags)
		if err != nil {
			t.Fatal(err)
		}
		runs = append(runs, s)
	}
	return runs
}
