package main

import (
	"cmp"
	_ "embed"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"text/tabwriter"
)

//go:embed marks.json
var marksFile []byte

// fdatasyncMetric is the metric of put-1 with which its latency is compared.
const fdatasyncMetric = "fdatasync 4 KiB p50"

// A mark is the target for a metric of a row: a ratio to etcd, a value, or a rule.
type mark struct {
	Row          string  `json:"row"`
	Metric       string  `json:"metric"`
	Ratio        float64 `json:"ratio,omitempty"`        // maximum
	RatioAtLeast float64 `json:"ratioAtLeast,omitempty"` // minimum
	Value        float64 `json:"value,omitempty"`        // maximum, in the unit of the metric
	ValueAtLeast float64 `json:"valueAtLeast,omitempty"` // minimum
	Rule         string  `json:"rule,omitempty"`
}

// singlePutMark is the rule for the latency of a single client's put.
const singlePutMark = "1.5 x fdatasync + 0.1 ms"

func readMarks(content []byte) ([]mark, error) {
	var marks []mark
	if err := json.Unmarshal(content, &marks); err != nil {
		return nil, fmt.Errorf("marks.json: %w", err)
	}
	for _, m := range marks {
		if m.Rule != "" && m.Rule != singlePutMark {
			return nil, fmt.Errorf("marks.json: the bench does not know how to hold %q", m.Rule)
		}
	}
	return marks, nil
}

// A line is a metric of a row, with the medians of the repetitions.
type line struct {
	Row       string  `json:"row"`
	Metric    string  `json:"metric"`
	Unit      string  `json:"unit"`
	Holdfast  float64 `json:"holdfast"`
	Peer      float64 `json:"peer"`
	Ratio     float64 `json:"ratio"`
	Floor     float64 `json:"floor,omitempty"`
	OverFloor float64 `json:"overFloor,omitempty"` // ratio to the floor
	Mark      string  `json:"mark,omitempty"`
	Reached   *bool   `json:"reached,omitempty"`
	Open      string  `json:"open,omitempty"` // the reason if the mark cannot be checked
}

type report struct {
	Machine string   `json:"machine"`
	Command []string `json:"command"`
	Scale   scale    `json:"scale"`
	Repeats int      `json:"repeats"`
	Peer    string   `json:"peer"` // the system that Holdfast is compared with

	order     []line
	marks     []mark // those that came with figures
	timelines []timeline
	values    map[string][]float64 // by row, metric and system
	open      map[string]string    // reasons why figures cannot be compared with their marks, with the same keys
}

func newReport(s settings, dir string, systems []system) *report {
	host, _ := os.ReadFile("/proc/sys/kernel/osrelease")
	return &report{
		Machine: fmt.Sprintf("%d processors, Linux %s, %s, data in %s", runtime.NumCPU(), strings.TrimSpace(string(host)), runtime.Version(), dir),
		Command: append([]string{"bench"}, os.Args[1:]...), Scale: s.scale, Repeats: s.repeats,
		Peer: systems[1].name, values: map[string][]float64{}, open: map[string]string{},
	}
}

func key(row, metric, system string) string { return row + "|" + metric + "|" + system }

func (r *report) add(row string, system system, figures []figure) {
	for _, f := range figures {
		k := key(row, f.metric, system.name)
		if !slices.ContainsFunc(r.order, func(l line) bool { return l.Row == row && l.Metric == f.metric }) {
			r.order = append(r.order, line{Row: row, Metric: f.metric, Unit: f.unit})
			if f.ratioMark > 0 {
				r.marks = append(r.marks, mark{Row: row, Metric: f.metric, Ratio: f.ratioMark})
			}
		}
		r.values[k] = append(r.values[k], f.value)
		if f.open != "" {
			r.open[k] = f.open
		}
	}
}

// leaveOut marks the row as not measured.
func (r *report) leaveOut(row string) error {
	marks, err := readMarks(marksFile)
	for _, m := range marks {
		if m.Row == row {
			r.order = append(r.order, line{Row: row, Metric: m.Metric})
			r.open[key(row, m.Metric, "holdfast")] = "not in the short form: a small store says nothing about a large one"
		}
	}
	return err
}

// lines computes the medians and ratios, and compares them with the marks.
func (r *report) lines() ([]line, error) {
	marks, err := readMarks(marksFile)
	if err != nil {
		return nil, err
	}
	marks = append(marks, r.marks...)
	var lines []line
	for _, l := range r.order {
		ours, other := key(l.Row, l.Metric, "holdfast"), key(l.Row, l.Metric, r.Peer)
		l.Holdfast, l.Peer = median(r.values[ours]), median(r.values[other])
		if l.Peer > 0 {
			l.Ratio = l.Holdfast / l.Peer
		}
		if l.Floor = median(r.values[key(l.Row, l.Metric, floorName)]); l.Floor > 0 {
			l.OverFloor = l.Holdfast / l.Floor
		}
		for _, m := range marks {
			if m.Row != l.Row || m.Metric != l.Metric {
				continue
			}
			l.hold(m, median(r.values[key(l.Row, fdatasyncMetric, "holdfast")]))
			switch {
			case len(r.values[ours]) == 0:
				l.leaveOpen(cmp.Or(r.open[ours], "no figure of holdfast"))
			case m.compares() && len(r.values[other]) == 0:
				l.leaveOpen("no figure of " + r.Peer)
			case m.compares() && r.open[other] != "":
				l.leaveOpen(r.open[other])
			case r.open[ours] != "" && !*l.Reached:
				l.leaveOpen(r.open[ours])
			}
		}
		if l.Open == "" && l.Mark == "" {
			l.Open = cmp.Or(r.open[ours], r.open[other])
		}
		lines = append(lines, l)
	}
	return lines, nil
}

// compares reports whether a mark needs the figure of the other system.
func (m mark) compares() bool { return m.Ratio > 0 || m.RatioAtLeast > 0 }

// leaveOpen replaces the result by a reason why the mark is open.
func (l *line) leaveOpen(why string) { l.Reached, l.Open = nil, why }

// hold compares a line with its mark. fdatasync is in ms.
func (l *line) hold(m mark, fdatasync float64) {
	var words []string
	reached := true
	demand := func(ok bool, format string, args ...any) {
		words = append(words, fmt.Sprintf(format, args...))
		reached = reached && ok
	}
	if m.Ratio > 0 {
		demand(l.Ratio <= m.Ratio, "ratio <= %.2f", m.Ratio)
	}
	if m.RatioAtLeast > 0 {
		demand(l.Ratio >= m.RatioAtLeast, "ratio >= %.2f", m.RatioAtLeast)
	}
	if m.Value > 0 {
		demand(l.Holdfast <= m.Value, "<= %g %s", m.Value, l.Unit)
	}
	if m.ValueAtLeast > 0 {
		demand(l.Holdfast >= m.ValueAtLeast, ">= %g %s", m.ValueAtLeast, l.Unit)
	}
	if m.Rule != "" {
		most := 1.5*fdatasync + 0.1
		demand(l.Holdfast <= most, "<= %.3f ms (%s)", most, m.Rule)
	}
	l.Mark, l.Reached = strings.Join(words, ", "), &reached
}

func (r *report) writeJSON(w io.Writer) error {
	lines, err := r.lines()
	if err != nil {
		return err
	}
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	e.SetEscapeHTML(false)
	return e.Encode(struct {
		*report
		Lines []line `json:"lines"`
	}{r, lines})
}

func (r *report) writeTable(w io.Writer) error {
	lines, err := r.lines()
	if err != nil {
		return err
	}
	fmt.Fprintf(w, "%s\n%s, medians of %d\n\n", r.Machine, strings.Join(r.Command, " "), r.Repeats)
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(t, "row\tmetric\tunit\tholdfast\t%s\tratio\tfloor\tover it\tmark\t\t\n", r.Peer)
	verdicts := map[string]int{}
	for _, l := range lines {
		verdict := ""
		switch {
		case l.Reached != nil && *l.Reached:
			verdict = "reached"
		case l.Reached != nil:
			verdict = "MISSED"
		case l.Mark != "":
			verdict = "open"
		}
		verdicts[verdict]++
		ours, other, ratio := "-", "-", "-"
		if len(r.values[key(l.Row, l.Metric, "holdfast")]) > 0 {
			ours = digits(l.Holdfast)
		}
		if len(r.values[key(l.Row, l.Metric, r.Peer)]) > 0 {
			other = digits(l.Peer)
		}
		if ours != "-" && l.Peer > 0 {
			ratio = fmt.Sprintf("%.2f", l.Ratio)
		}
		floor := "\t"
		if l.Floor > 0 {
			floor = fmt.Sprintf("%s\t%.2f", digits(l.Floor), l.OverFloor)
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t\n", l.Row, l.Metric, l.Unit, ours, other, ratio, floor, l.Mark, verdict)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	fmt.Fprintf(w, "\n%d marks reached, %d missed, %d open\n", verdicts["reached"], verdicts["MISSED"], verdicts["open"])
	for _, l := range lines {
		if l.Open != "" {
			fmt.Fprintf(w, "%s, %s: %s\n", l.Row, l.Metric, l.Open)
		}
	}
	return nil
}

// digits formats a figure with a suitable number of decimals.
func digits(v float64) string {
	switch {
	case v >= 1000:
		return fmt.Sprintf("%.0f", v)
	case v >= 10:
		return fmt.Sprintf("%.1f", v)
	}
	return fmt.Sprintf("%.3f", v)
}
