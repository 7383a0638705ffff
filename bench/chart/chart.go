// Package chart draws figures over time as SVG.
package chart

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
	Left, Right   = 60, 780
	Top, Bottom   = 60, 220
	chartDecades  = 4
	PanelHeight   = 260
	TimelineSteps = 150 // points of a line
)

// A Timeline has the latencies of one system in one row over time.
type Timeline struct {
	Row, System string
	Noun, Load  string // for the title
	Length      time.Duration
	Events      []Event
	Longest     [TimelineSteps]time.Duration // of the requests that were due in each step
}

// An Event is something that a row does to its cluster.
type Event struct {
	At   time.Duration
	Name string
}

// Write draws the timelines of the systems into an SVG file.
func Write(path string, compared []string, timelines []Timeline) error {
	var b strings.Builder
	var rows []string
	for _, line := range timelines {
		if !slices.Contains(rows, line.Row) {
			fmt.Fprintf(&b, "<g transform=\"translate(0 %d)\">\n%s</g>\n", len(rows)*PanelHeight, line.axes())
			rows = append(rows, line.Row)
		}
		i := slices.Index(compared, line.System)
		fmt.Fprintf(&b, "<g transform=\"translate(0 %d)\">\n%s</g>\n", slices.Index(rows, line.Row)*PanelHeight,
			line.curve(i))
	}
	return os.WriteFile(path, File(len(rows), b.String()), 0o644)
}

// File returns the SVG file around a number of panels.
func File(panels int, content string) []byte {
	return fmt.Appendf(nil, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 800 %[1]d"
font-family="sans-serif" font-size="13" fill="#333">
<rect width="800" height="%[1]d" fill="#fff"/>
%[2]s</svg>
`, panels*PanelHeight, content)
}

// X returns the position of a share (0 to 1) of the time axis.
func X(share float64) float64 { return Left + share*(Right-Left) }

func chartY(d time.Duration) float64 {
	decades := min(max(math.Log10(stats.Milliseconds(d)), 0), chartDecades)
	return Bottom - decades/chartDecades*(Bottom-Top)
}

// axes returns the title, the grid and the events of a panel.
func (l Timeline) axes() string {
	var b strings.Builder
	add := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	add(`<text x="%d" y="22"><tspan font-weight="bold">Slowest %s of each %v</tspan>; three members, %s</text>`, Left,
		l.Noun, l.Length/TimelineSteps, l.Load)
	for d := time.Millisecond; d <= 10*time.Second; d *= 10 {
		add(`<path d="M%d %.0fH%d" stroke="#ddd"/><text x="%d" y="%.0f" text-anchor="end">%v</text>`, Left, chartY(d),
			Right, Left-8, chartY(d)+4, d)
	}
	for i := range 7 {
		add(`<text x="%.0f" y="%d" text-anchor="middle">%v</text>`, X(float64(i)/6), Bottom+22,
			l.Length*time.Duration(i)/6)
	}
	for _, e := range l.Events {
		at := X(float64(e.At) / float64(l.Length))
		add(`<path d="M%.0f %dV%d" stroke="#888" stroke-dasharray="4"/>`+
			`<text x="%.0f" y="%d" text-anchor="middle">%s</text>`, at, Top-6, Bottom, at, Top-12, e.Name)
	}
	return b.String()
}

// curve returns the line of the first or the second system, with its name.
func (l Timeline) curve(system int) string {
	var points []string
	for step, d := range l.Longest {
		points = append(points, fmt.Sprintf("%.0f,%.0f", X((float64(step)+0.5)/TimelineSteps), chartY(d)))
	}
	colour := []string{"#0b62c4", "#d9730d"}[system]
	name := cmp.Or(map[string]string{"holdfast": "Holdfast", "etcd": "etcd 3.7.5"}[l.System], l.System)
	return fmt.Sprintf(`<polyline points="%[1]s" fill="none" stroke="%[2]s" stroke-width="1.5"/>
<text x="%[3]d" y="%[4]d" fill="%[2]s" font-weight="bold">%[5]s</text>
`, strings.Join(points, " "), colour, Right-145+75*system, Top-12, name)
}
