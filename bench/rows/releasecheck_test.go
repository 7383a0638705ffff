package rows

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// "make release-check" runs every row that has a bound.
func TestReleaseCheckHasAllBounds(t *testing.T) {
	out, err := exec.Command("../scripts/suites.sh", "smallest", "bench").Output()
	if err != nil {
		t.Fatal(err)
	}
	chosen, err := chooseRows(strings.TrimPrefix(strings.TrimSpace(string(out)), "BENCH_ROWS="))
	for _, m := range bounds(settings{}) {
		if !slices.ContainsFunc(chosen, func(r row) bool { return r.name == m.Row }) {
			t.Fatalf("%q leaves out %s: %v", out, m.Row, err)
		}
	}
}
