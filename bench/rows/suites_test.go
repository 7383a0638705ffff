package rows

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"holdfast/internal/testkit/suites/table"
)

// Every bound can fail a suite: some run has its row, with settings that its promise covers.
func TestSuitesHaveAllBounds(t *testing.T) {
	var checked []mark
	for _, s := range runsOfSuites(t) {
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
func TestSuitesHaveTheBaseline(t *testing.T) {
	var compared []row
	for _, s := range runsOfSuites(t) {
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

// runsOfSuites returns the settings of each run of the benchmark in test/suites.txt.
func runsOfSuites(t *testing.T) (runs []settings) {
	suites, err := table.Read("..")
	if err != nil {
		t.Fatal(err)
	}
	for _, suite := range suites {
		for _, run := range regexp.MustCompile(`(?m)^go run -C bench \. (-.*)$`).FindAllStringSubmatch(suite.Command, -1) {
			s, err := parse(strings.Fields(run[1]))
			if err != nil {
				t.Fatalf("%s: %v", suite.Name, err)
			}
			runs = append(runs, s)
		}
	}
	return runs
}
