package main

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"holdfast/bench/stats"
)

// Each row has a panel of the chart. Its lines lie in this area, in pixels, whose height covers 1 ms to 10 s on a
// logarithmic scale.
const (
	chartLeft, chartRight = 60, 780
	chartTop, chartBottom = 60, 220
	chartDecades          = 4
	panelHeight           = 260
	timelineSteps         = 150 // points of a line
)

// A timeline has the latencies of one system in one row over time.
type timeline struct {
	row, system string
	noun, load  string // for the title
	length      time.Duration
	events      []event
	longest     [timelineSteps]time.Duration // of the requests that were due in each step
}

// An event is something that a row does to its cluster.
type event struct {
	at   time.Duration
	name string
}

// record keeps a timeline for the chart. The latencies are those of requests at a constant rate. A repeat of the row
// replaces it.
func (t *trial) record(line timeline, latencies []time.Duration) {
	line.row, line.system = t.row, t.system.Name
	for n, latency := range latencies {
		step := &line.longest[n*timelineSteps/len(latencies)]
		*step = max(*step, latency)
	}
	*t.timelines = append(slices.DeleteFunc(*t.timelines, func(old timeline) bool { return old.row == line.row && old.system == line.system }), line)
}

// writeChart draws the timelines of the systems into an SVG file.
func writeChart(path string, systems []system, timelines []timeline) error {
	var b strings.Builder
	var rows []string
	for _, line := range timelines {
		if !slices.Contains(rows, line.row) {
			fmt.Fprintf(&b, "<g transform=\"translate(0 %d)\">\n%s</g>\n", len(rows)*panelHeight, line.axes())
			rows = append(rows, line.row)
		}
		i := slices.IndexFunc(systems, func(s system) bool { return s.Name == line.system })
		fmt.Fprintf(&b, "<g transform=\"translate(0 %d)\">\n%s</g>\n", slices.Index(rows, line.row)*panelHeight, line.curve(i))
	}
	return os.WriteFile(path, chartFile(len(rows), b.String()), 0o644)
}

// chartFile returns the SVG file around a number of panels.
func chartFile(panels int, content string) []byte {
	return fmt.Appendf(nil, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 800 %[1]d"
font-family="sans-serif" font-size="13" fill="#333">
<rect width="800" height="%[1]d" fill="#fff"/>
%[2]s</svg>
`, panels*panelHeight, content)
}

func chartX(share float64) float64 { return chartLeft + share*(chartRight-chartLeft) }

func chartY(d time.Duration) float64 {
	return chartBottom - min(max(math.Log10(stats.Milliseconds(d)), 0),
		chartDecades)/chartDecades*(chartBottom-chartTop)
}

// axes returns the title, the grid and the events of a panel.
func (l timeline) axes() string {
	var b strings.Builder
	add := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	add(`<text x="%d" y="22"><tspan font-weight="bold">Slowest %s of each %v</tspan>; three members, %s</text>`, chartLeft, l.noun, l.length/timelineSteps, l.load)
	for d := time.Millisecond; d <= 10*time.Second; d *= 10 {
		add(`<path d="M%d %.0fH%d" stroke="#ddd"/><text x="%d" y="%.0f" text-anchor="end">%v</text>`, chartLeft, chartY(d), chartRight, chartLeft-8, chartY(d)+4, d)
	}
	for i := range 7 {
		add(`<text x="%.0f" y="%d" text-anchor="middle">%v</text>`, chartX(float64(i)/6), chartBottom+22, l.length*time.Duration(i)/6)
	}
	for _, e := range l.events {
		at := chartX(float64(e.at) / float64(l.length))
		add(`<path d="M%.0f %dV%d" stroke="#888" stroke-dasharray="4"/><text x="%.0f" y="%d" text-anchor="middle">%s</text>`, at, chartTop-6, chartBottom, at, chartTop-12, e.name)
	}
	return b.String()
}

// curve returns the line of the first or the second system, with its name.
func (l timeline) curve(system int) string {
	var points []string
	for step, d := range l.longest {
		points = append(points, fmt.Sprintf("%.0f,%.0f", chartX((float64(step)+0.5)/timelineSteps), chartY(d)))
	}
	colour, name := []string{"#0b62c4", "#d9730d"}[system], cmp.Or(map[string]string{"holdfast": "Holdfast", "etcd": "etcd 3.7.3"}[l.system], l.system)
	return fmt.Sprintf(`<polyline points="%[1]s" fill="none" stroke="%[2]s" stroke-width="1.5"/>
<text x="%[3]d" y="%[4]d" fill="%[2]s" font-weight="bold">%[5]s</text>
`, strings.Join(points, " "), colour, chartRight-145+75*system, chartTop-12, name)
}
