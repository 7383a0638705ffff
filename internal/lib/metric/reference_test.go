package metric

import (
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "rewrite files that are made from the code")

const referenceHead = `<!--
This page is made from the help texts of the metrics. Edit those, then run:
go test ./internal/lib/metric -rewrite
-->

# Metrics

These are Holdfast's own metrics. [Monitoring](monitoring.md) says which of etcd's it has, and where to look first.
Some appear only while their feature is in use.

| metric | type | meaning |
|---|---|---|
`

const literal = `"(?:[^"\\]|\\.)*"`

// definition matches a call with the name of a metric and its help text, which may be a sum of literals.
var definition = regexp.MustCompile(
	`(Gauge|Counter|New\w+)\((?:[\w.]+,\s*)?"(holdfast_\w+)",\s*((?:` + literal + `[\s+]*)+)`)

// addRows adds the metrics that a source file defines.
func addRows(rows map[string]string, source string) {
	for _, match := range definition.FindAllStringSubmatch(source, -1) {
		constructor, name, help := match[1], match[2], ""
		for _, part := range regexp.MustCompile(literal).FindAllString(match[3], -1) {
			text, _ := strconv.Unquote(part)
			help += text
		}
		switch constructor {
		case "NewLatency":
			rows[name+"_p99_seconds"] = "gauge | The 99th percentile of the " + help + " in the last five minutes."
			rows[name+"_observations"] = "gauge | The number of " + help + " in the last five minutes."
		case "NewCounter":
			rows[name] = "gauge | The number of recent " + help + "."
			rows[name+"_window_seconds"] = "gauge | The period in which these " + help + " were counted."
		case "Counter":
			rows[name] = "counter | " + help
		default:
			rows[name] = "gauge | " + help
		}
	}
}

// The reference lists every metric. It is made from the source, because no single member has them all. TestMonitoring
// of package daemon checks it against a running cluster.
func TestReferenceIsCurrent(t *testing.T) {
	rows := map[string]string{}
	err := filepath.WalkDir("../..", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		source, err := os.ReadFile(path)
		if strings.Contains(string(source), `"holdfast_`) {
			addRows(rows, string(source))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	page := []byte(referenceHead)
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		page = fmt.Appendf(page, "| `%s` | %s |\n", name, rows[name])
	}
	const path = "../../../docs/operations/metrics.md"
	if *rewrite {
		if err := os.WriteFile(path, page, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if have, err := os.ReadFile(path); string(have) != string(page) {
		t.Errorf("%s is out of date (%v); run go test ./internal/lib/metric -rewrite", path, err)
	}
}
