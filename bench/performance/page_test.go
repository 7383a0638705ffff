package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"holdfast/bench/record"
)

// The tables of the manual show the published records.
func TestPageIsCurrent(t *testing.T) {
	if present, wanted, err := generate("../..", tables); err != nil || present != wanted {
		t.Errorf("%s differs from its records; run \"make performance\": %v", pagePath, err)
	}
}

// Only a newer record of a known commit changes the page, and a missing figure never becomes a zero.
func TestUpdate(t *testing.T) {
	root := t.TempDir()
	path, page := filepath.Join(root, pagePath), "before\n<!-- table: t -->\n<!-- end of table -->\nafter\n"
	if err := errors.Join(os.Mkdir(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(page), 0o644)); err != nil {
		t.Fatal(err)
	}
	tables := map[string]table{"t": {rowHeadings, []line{row("put", "rate", "puts")}}}
	if err := update(root, tables); err == nil {
		t.Error("a table was written without a record")
	}
	rate := func(value float64) map[string]float64 { return map[string]float64{"rate": value} }
	for _, c := range []struct {
		name, commit   string
		second         int64
		holdfast, etcd map[string]float64
		fails          bool
		want           string
	}{
		{"first", "a", 2, rate(1234.4), rate(99.94), false, "| `put` | puts | 1234 (99.9) |"},
		{"older", "b", 1, rate(1), rate(1), false, "commit a,"},
		{"unknown binary", "", 3, rate(1), rate(1), true, "commit a,"},
		{"etcd has failed", "c", 4, rate(2), nil, false, "| 2 (no figure) |"},
		{"missing metric", "d", 5, nil, rate(1), true, "commit c,"},
	} {
		r := record.Record{Commit: c.commit, Time: time.Unix(c.second, 0)}
		r.Figures = record.Figures{Holdfast: c.holdfast, Etcd: c.etcd}
		if err := r.Write(filepath.Join(root, record.Fresh), "put"); err != nil {
			t.Fatal(err)
		}
		if err := update(root, tables); (err != nil) != c.fails {
			t.Errorf("%s: the error is %v", c.name, err)
		}
		text, err := os.ReadFile(path)
		for _, want := range []string{"before\n", c.want, "\nafter\n"} {
			if !strings.Contains(string(text), want) {
				t.Errorf("%s: the page lacks %q: %v\n%s", c.name, want, err, text)
			}
		}
	}
}
