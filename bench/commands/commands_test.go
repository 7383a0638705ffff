package main

import (
	"bytes"
	"errors"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/internal/testkit/launch"
)

// TestTinyRun runs each row once with the input that has all of them.
func TestTinyRun(t *testing.T) {
	settleLimit, shortRuns = 10*time.Millisecond, 1
	p, err := findPrograms("", launch.DebianEtcd)
	if p.holdfast == "" || err != nil && !errors.Is(err, launch.ErrUnavailable) {
		t.Fatal(err)
	}
	in := inputs[slices.IndexFunc(inputs, func(in input) bool { return in.secure })]
	in.keys, in.memberFlags = leastKeys, []string{"--bcrypt-cost=4"}
	t.Run("holdfast", func(t *testing.T) {
		costs, err := runTrial(t.Context(), p, in, rows, false)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range rows {
			if c := costs[r.name]; c.time <= 0 || c.allCPU() <= 0 || (c.peak > 0) != (r.page == "") {
				t.Errorf("%s has cost %+v", r.name, c)
			}
		}
	})
	t.Run("etcd", func(t *testing.T) {
		if p.etcd == "" {
			t.Skip(launch.NeedsDebianEtcd)
		}
		in.secure = false
		costs, err := runTrial(t.Context(), p, in, rows, true)
		if _, filled := costs["load"]; err != nil || filled || costs[aimBase].peak == 0 {
			t.Fatalf("%v: %+v", err, costs)
		}
	})
}

// withoutRow has the commands that the benchmark leaves out, by the reason.
var withoutRow = map[string]string{
	"it works on neither keys nor files": "alarm can completion console downgrade member migrate move-leader " +
		"upgrade user version",
	"it is a server, or tells one what to do": "dev follow gateway grpc-proxy recover serve",
	"it is a benchmark itself":                "check",
}

// TestEachCommandHasARow: a new command is measured, or somebody has said why not.
func TestEachCommandHasARow(t *testing.T) {
	manual, err := os.ReadFile("../../docs/commands.md")
	if err != nil {
		t.Fatal(err)
	}
	covered := map[string]bool{}
	for _, r := range rows {
		command, _, _ := strings.Cut(r.line, " ")
		covered[command] = true
	}
	for _, commands := range withoutRow {
		for command := range strings.FieldsSeq(commands) {
			covered[command] = true
		}
	}
	headings := regexp.MustCompile(`(?m)^## ([a-z-]+)$`).FindAllSubmatch(manual, -1)
	if len(headings) == 0 {
		t.Fatal("the manual has no commands")
	}
	for _, heading := range headings {
		if !covered[string(heading[1])] {
			t.Errorf("the command %s has no row", heading[1])
		}
	}
}

// TestChosenRowsBringWhatTheyNeed also finds a need that names no earlier row.
func TestChosenRowsBringWhatTheyNeed(t *testing.T) {
	namesOf := func(pattern string) (names []string) {
		chosen, err := chooseRows(pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range chosen {
			names = append(names, r.name)
		}
		return names
	}
	if got, want := namesOf("^verify$"), []string{"load", "snapshot save", "import", "verify"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	for name, needed := range needs {
		got := namesOf("^" + regexp.QuoteMeta(name) + "$")
		if slices.ContainsFunc(needed, func(need string) bool { return !slices.Contains(got, need) }) {
			t.Errorf("%s needs %q, and runs with %q", name, needed, got)
		}
	}
	if _, err := chooseRows("no such row"); err == nil {
		t.Error("a pattern that matches nothing is accepted")
	}
}

// TestGrowthIsMarked: a row is marked if it outgrows its job, and not if it grows with it.
func TestGrowthIsMarked(t *testing.T) {
	fewer := cost{cpu: time.Second, peak: 50 << 20}
	for _, c := range []struct {
		row  string
		full cost
		want string
	}{
		{"load", cost{cpu: 11 * time.Second, peak: 500 << 20}, ""},
		{"load", cost{cpu: 10 * time.Second, memberCPU: 12 * time.Second, peak: 500 << 20}, "TIME GROWS, FAILED"},
		{"load", cost{cpu: 16 * time.Second, peak: 500 << 20}, "TIME GROWS"},
		{"load", cost{cpu: 100 * time.Second, peak: 500 << 20}, "TIME GROWS, FAILED"},
		{"export", cost{cpu: 10 * time.Second, peak: 60 << 20}, ""},
		{"export", cost{cpu: 10 * time.Second, peak: 500 << 20}, "MEMORY GROWS, FAILED"},
		{"put", cost{cpu: time.Second, peak: 50 << 20}, ""},
		{"put", cost{cpu: 10 * time.Second, peak: 50 << 20}, "TIME GROWS, FAILED"},
	} {
		var out bytes.Buffer
		failed := report{fewer: map[string]cost{c.row: fewer}, full: map[string]cost{c.row: c.full}}.print(&out)
		got := regexp.MustCompile(`\w+ GROWS.*`).FindString(out.String())
		if got != c.want || (failed == 1) != strings.HasSuffix(c.want, "FAILED") {
			t.Errorf("%s with %+v: want %q in\n%s", c.row, c.full, c.want, &out)
		}
	}
}

func TestWrongOutputFailsARow(t *testing.T) {
	load, tiny := rows[0], &trial{words: map[string]string{"keys": "100"}}
	if tiny.check(load, "Created 100 keys") != nil || tiny.check(load, "Created 99 keys") == nil {
		t.Error("the output of a load does not decide whether its row counts")
	}
}
