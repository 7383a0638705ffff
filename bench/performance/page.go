package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"holdfast/bench/record"
)

// generatedPart matches a table of the page with the two comments around it.
var generatedPart = regexp.MustCompile(`(?s)<!-- table: (\S+) -->.*?<!-- end of table -->`)

// generate returns the page as it is, and as the published records make it.
func generate(root string, tables map[string]table) (present, wanted string, err error) {
	text, err := os.ReadFile(filepath.Join(root, pagePath))
	if err != nil {
		return "", "", err
	}
	wanted = generatedPart.ReplaceAllStringFunc(string(text), func(part string) string {
		name := generatedPart.FindStringSubmatch(part)[1]
		t, known := tables[name]
		if !known {
			err = errors.Join(err, fmt.Errorf("%s has the table %s, which tables.go lacks", pagePath, name))
			return part
		}
		body, errTable := t.markdown(filepath.Join(root, record.Published))
		err = errors.Join(err, errTable)
		return fmt.Sprintf("<!-- table: %s -->\n\n%s\n<!-- end of table -->", name, body)
	})
	return string(text), wanted, err
}

// markdown returns the table, and below it the runs that it comes from.
func (t table) markdown(dir string) (string, error) {
	text := tableLine(t.headings) + strings.Repeat("|---", len(t.headings)) + "|\n"
	var runs []string
	recordsOf := map[string][]string{}
	for _, l := range t.lines {
		r, err := record.Read(dir, l.record)
		if err != nil {
			return "", err
		}
		cells, err := l.cells(r.Figures)
		if err != nil {
			return "", err
		}
		text += tableLine(cells)
		run := fmt.Sprintf("`%s` on %s, commit %s, etcd %s, %s",
			r.Method, r.Time.Format(time.DateOnly), r.Commit, r.Etcd, r.Machine)
		if !slices.Contains(runs, run) {
			runs = append(runs, run)
		}
		recordsOf[run] = append(recordsOf[run], cells[0])
	}
	for _, run := range runs {
		which := "Measured"
		if len(runs) > 1 {
			which = strings.Join(slices.Compact(recordsOf[run]), ", ") + ": measured"
		}
		text += fmt.Sprintf("\n%s with %s.\n", which, run)
	}
	return text, nil
}

// cells returns the cells of a line. etcd may lack a figure, because it does not sustain every load.
func (l line) cells(f record.Figures) ([]string, error) {
	cells := []string{"`" + l.record + "`", l.label}
	for _, metric := range l.metrics {
		ours, measured := f.Holdfast[metric]
		if !measured {
			return nil, fmt.Errorf("the record of %s lacks the metric %q", l.record, metric)
		}
		if l.own {
			cells = append(cells, rounded(ours))
			continue
		}
		other := "no figure"
		if value, measured := f.Etcd[metric]; measured {
			other = rounded(value)
		}
		cells = append(cells, fmt.Sprintf("%s (%s)", rounded(ours), other))
	}
	return cells, nil
}

func tableLine(cells []string) string { return "| " + strings.Join(cells, " | ") + " |\n" }

// rounded keeps three digits, or all before the point. So 99.9 % does not become 100 %.
func rounded(value float64) string {
	if value >= 100 {
		return fmt.Sprintf("%.0f", value)
	}
	return fmt.Sprintf("%.3g", value)
}
