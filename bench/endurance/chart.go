package endurance

import (
	"fmt"
	"math"
	"strings"
	"time"

	"holdfast/bench/chart"
)

// enduranceLines has the label and the colour of each system.
var enduranceLines = map[string]struct{ label, colour string }{
	"holdfast": {"Holdfast", "#0b62c4"},
	"previous": {"previous release", "#8a8a8a"},
	"etcd":     {"etcd 3.7.5", "#d9730d"},
}

// A curve is one figure of a run over time.
type curve struct {
	run           *enduranceRun
	label, colour string
	value         func(reading int) float64
}

// enduranceChart draws disk and memory over time as SVG. The bound and the faults are those of the first run.
func enduranceChart(runs []*enduranceRun) []byte {
	var disk, memory []curve
	for _, r := range runs {
		line := enduranceLines[r.system]
		disk = append(disk, curve{r, line.label, line.colour, r.storeMB})
		memory = append(memory, curve{r, line.label, line.colour, r.memoryMB})
	}
	disk = append(disk, curve{runs[0], "Holdfast's bound", "#2e8540", runs[0].boundMB})
	return chart.File(2, endurancePanel(0, "Largest store", disk)+endurancePanel(1, "Largest resident memory", memory))
}

// endurancePanel draws curves on a linear scale from 0.
func endurancePanel(position int, title string, curves []curve) string {
	var b strings.Builder
	add := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	first, highest := curves[0].run, 10.0
	for _, c := range curves {
		peak, _ := c.run.peak(c.value)
		highest = max(highest, peak)
	}
	const gridLines = 4
	unit := math.Pow(10, math.Floor(math.Log10(highest/gridLines)))
	step := unit * math.Ceil(highest/gridLines/unit)
	x := func(at time.Duration) float64 { return chart.X(min(1, float64(at)/float64(first.lasting))) }
	y := func(value float64) float64 { return chart.Bottom - value/(gridLines*step)*(chart.Bottom-chart.Top) }

	add(`<g transform="translate(0 %d)">`, position*chart.PanelHeight)
	add(`<text x="%d" y="22"><tspan font-weight="bold">%s, MB</tspan>;`, chart.Left, title)
	add(`three members, %.1f MB written a second; dashes mark faults and restarts</text>`, first.rate())
	for i := range gridLines + 1 {
		value := float64(i) * step
		add(`<path d="M%d %.0fH%d" stroke="#ddd"/>`, chart.Left, y(value), chart.Right)
		add(`<text x="%d" y="%.0f" text-anchor="end">%.0f</text>`, chart.Left-8, y(value)+4, value)
	}
	for i := range 7 {
		at := first.lasting * time.Duration(i) / 6
		add(`<text x="%.0f" y="%d" text-anchor="middle">%d:%02d</text>`,
			x(at), chart.Bottom+22, int(at.Minutes()), int(at.Seconds())%60)
	}
	for _, e := range first.events {
		add(`<path d="M%.0f %dV%d" stroke="#ccc" stroke-dasharray="4"><title>%s</title></path>`,
			x(e.At), chart.Top, chart.Bottom, e.Name)
	}
	for n, c := range curves {
		var points []string
		for i, r := range c.run.readings {
			points = append(points, fmt.Sprintf("%.0f,%.0f", x(r.at), y(c.value(i))))
		}
		add(`<polyline points="%s" fill="none" stroke="%s" stroke-width="1.5"/>`, strings.Join(points, " "), c.colour)
		add(`<text x="%d" y="%d" fill="%s" font-weight="bold">%s</text>`,
			chart.Left+150*n, chart.Top-14, c.colour, c.label)
	}
	add(`</g>`)
	return b.String()
}
