package rows

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"text/tabwriter"

	"holdfast/bench/chart"
	"holdfast/bench/gate"
	"holdfast/bench/stats"
	"holdfast/bench/systems"
)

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
	Open      string  `json:"open,omitempty"`   // the reason if the mark cannot be checked
	Broken    string  `json:"broken,omitempty"` // the bound that is not kept, and its page

	// The figure of each run. Those with the same index are a pair.
	HoldfastRuns []float64 `json:"holdfastRuns,omitempty"`
	PeerRuns     []float64 `json:"peerRuns,omitempty"`

	// Excused is set if the last release has the failures of a broken bound as often.
	Excused string `json:"excused,omitempty"`

	marks               int // how many it was compared with
	failuresBeyondBound bool
}

type report struct {
	Machine string   `json:"machine"`
	Command []string `json:"command"`
	Scale   scale    `json:"scale"`
	Repeats int      `json:"repeats"` // of a row that is not long
	Peer    string   `json:"peer"`    // the system that Holdfast is compared with

	settings  settings
	order     []line
	marks     []mark // those that came with figures
	timelines []chart.Timeline
	values    map[string][]float64 // by row, metric and system
	open      map[string]string    // reasons why figures cannot be compared with their marks, with the same keys
}

func newReport(s settings, dir string, compared []systems.System) *report {
	host, _ := os.ReadFile("/proc/sys/kernel/osrelease")
	return &report{
		Machine: fmt.Sprintf("%d processors, Linux %s, %s, data in %s", runtime.NumCPU(), strings.TrimSpace(string(host)), runtime.Version(), dir),
		Command: append([]string{"bench"}, os.Args[1:]...), Scale: s.scale, Repeats: s.repeatsOf(row{}),
		settings: s,
		Peer:     compared[1].Name, values: map[string][]float64{}, open: map[string]string{},
	}
}

func key(row, metric, system string) string { return row + "|" + metric + "|" + system }

func (r *report) add(row string, system systems.System, figures []figure) {
	for _, f := range figures {
		k := key(row, f.metric, system.Name)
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
	marks, err := readMarks(goalsFile)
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
	marks, err := readMarks(goalsFile)
	if err != nil {
		return nil, err
	}
	marks = slices.Concat(bounds(r.settings), marks, r.marks)
	var lines []line
	for _, l := range r.order {
		ours, other := key(l.Row, l.Metric, "holdfast"), key(l.Row, l.Metric, r.Peer)
		l.HoldfastRuns, l.PeerRuns = r.values[ours], r.values[other]
		l.Holdfast, l.Peer = stats.Median(l.HoldfastRuns), stats.Median(l.PeerRuns)
		if l.Peer > 0 {
			l.Ratio = l.Holdfast / l.Peer
		}
		if l.Floor = stats.Median(r.values[key(l.Row, l.Metric, floorName)]); l.Floor > 0 {
			l.OverFloor = l.Holdfast / l.Floor
		}
		for _, m := range marks {
			if m.Row == l.Row && m.Metric == l.Metric {
				r.compare(&l, m)
			}
		}
		if r.slowerThanBaseline(l) {
			l.Mark = fmt.Sprintf("bound ratio < %.2f", gate.Slowdown)
			l.Broken = fmt.Sprintf("the limit of %g times %s, which has %.4g", gate.Slowdown, r.Peer, l.PeerRuns)
		}
		if l.Open == "" && l.Mark == "" {
			l.Open = cmp.Or(r.open[ours], r.open[other])
		}
		lines = append(lines, l)
	}
	return lines, nil
}

// compare adds the result of one mark to a line.
func (r *report) compare(l *line, m mark) {
	demand, reached := m.hold(*l, stats.Median(r.values[key(l.Row, fdatasyncMetric, "holdfast")]))
	if m.page != "" {
		demand = "bound " + demand
	}
	l.Mark = strings.TrimPrefix(l.Mark+"; "+demand, "; ")
	l.marks++

	ours, other := key(l.Row, l.Metric, "holdfast"), key(l.Row, l.Metric, r.Peer)
	broken := false
	switch {
	case len(r.values[ours]) == 0:
		l.Open = cmp.Or(r.open[ours], "no figure of holdfast")
	case m.compares() && len(r.values[other]) == 0:
		l.Open = "no figure of " + r.Peer
	case m.compares() && r.open[other] != "":
		l.Open = r.open[other]
	case !reached && m.page != "":
		broken = true
	case !reached && r.open[ours] != "":
		l.Open = r.open[ours]
	}
	if m.everyRun && m.page != "" {
		for _, value := range r.values[ours] {
			if _, kept := m.hold(line{Holdfast: value}, 0); !kept {
				reached, broken = false, true
			}
		}
	}
	if broken && m.kind == successRate {
		l.failuresBeyondBound = true
		if r.releaseFailsAsOften(*l) {
			broken = false
			l.Excused = fmt.Sprintf("%.4g %s is not clearly below the last release's %.4g",
				l.HoldfastRuns, l.Unit, r.values[key(l.Row, l.Metric, releaseName)])
		}
	}
	if broken {
		l.Broken = fmt.Sprintf("the %s of %s", demand, m.page)
	}
	reached = reached && (l.Reached == nil || *l.Reached)
	if l.Reached = &reached; l.Open != "" {
		l.Reached = nil
	}
}

// conclude prints the report, and returns the result of the run.
func (r *report) conclude(w io.Writer) error {
	write := r.writeTable
	if r.settings.json {
		write = r.writeJSON
	}
	return errors.Join(write(w), r.checkBounds())
}

// checkBounds returns an error for each bound that is broken, or whose row has run without yielding its figure.
func (r *report) checkBounds() error {
	lines, err := r.lines()
	ran := map[string]bool{}
	for _, l := range lines {
		values := r.values[key(l.Row, l.Metric, "holdfast")]
		ran[l.Row] = ran[l.Row] || len(values) > 0
		if l.Broken != "" {
			err = errors.Join(err, fmt.Errorf("%s, %s: %.4g %s breaks %s", l.Row, l.Metric, values, l.Unit, l.Broken))
		}
	}
	for _, m := range bounds(r.settings) {
		if m.page != "" && ran[m.Row] && len(r.values[key(m.Row, m.Metric, "holdfast")]) == 0 {
			err = errors.Join(err, fmt.Errorf("%s, %s: there is no figure for this bound", m.Row, m.Metric))
		}
	}
	return err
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
	runs := fmt.Sprint("medians of ", r.Repeats)
	if r.settings.repeatsOf(row{once: true}) < r.Repeats {
		runs += ", but long rows run once"
	}
	fmt.Fprintf(w, "%s\n%s, %s\n\n", r.Machine, strings.Join(r.Command, " "), runs)
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(t, "row\tmetric\tunit\tholdfast\t%s\tratio\tfloor\tover it\tmark\t\t\n", r.Peer)
	verdicts := map[string]int{}
	for _, l := range lines {
		verdict := ""
		switch {
		case l.Broken != "":
			verdict = "BROKEN"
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
	fmt.Fprintf(w, "\n%d marks reached, %d missed, %d open; %d bounds broken\n",
		verdicts["reached"], verdicts["MISSED"], verdicts["open"], verdicts["BROKEN"])
	for _, l := range lines {
		if remark := cmp.Or(l.Open, l.Excused); remark != "" {
			fmt.Fprintf(w, "%s, %s: %s\n", l.Row, l.Metric, remark)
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
