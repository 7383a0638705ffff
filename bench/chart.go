package main

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"strings"
	"time"
)

// The area of the chart's lines, in pixels. Its height covers 1 ms to 10 s, on a logarithmic scale.
const (
	chartLeft, chartRight = 60, 780
	chartTop, chartBottom = 60, 280
	chartDecades          = 4
)

// writeChart draws the timelines of the systems into an SVG file.
func writeChart(path string, systems []system, timelines map[string]timeline) error {
	length := timelines[systems[0].name].length
	x := func(share float64) float64 { return chartLeft + share*(chartRight-chartLeft) }
	y := func(d time.Duration) float64 {
		return chartBottom - min(max(math.Log10(milliseconds(d)), 0), chartDecades)/chartDecades*(chartBottom-chartTop)
	}
	var b strings.Builder
	add := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	add(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 800 320" font-family="sans-serif" font-size="13" fill="#333">`)
	add(`<rect width="800" height="320" fill="#fff"/>`)
	add(`<text x="%d" y="22" font-weight="bold">Slowest write of each %v; three members, %d writes a second</text>`, chartLeft, length/timelineSteps, timelineRate)
	for d := time.Millisecond; d <= 10*time.Second; d *= 10 {
		add(`<path d="M%d %.0fH%d" stroke="#ddd"/><text x="%d" y="%.0f" text-anchor="end">%v</text>`, chartLeft, y(d), chartRight, chartLeft-8, y(d)+4, d)
	}
	for i := range 7 {
		add(`<text x="%.0f" y="%d" text-anchor="middle">%v</text>`, x(float64(i)/6), chartBottom+22, length*time.Duration(i)/6)
	}
	for i, event := range []string{"compaction", "leader killed"} {
		at := x(float64(i+1) / 3)
		add(`<path d="M%.0f %dV%d" stroke="#888" stroke-dasharray="4"/><text x="%.0f" y="%d" text-anchor="middle">%s</text>`, at, chartTop-6, chartBottom, at, chartTop-12, event)
	}
	for i, s := range systems {
		line, measured := timelines[s.name]
		if !measured {
			continue
		}
		var points []string
		for step, d := range line.longest {
			points = append(points, fmt.Sprintf("%.0f,%.0f", x((float64(step)+0.5)/timelineSteps), y(d)))
		}
		colour, name := []string{"#0b62c4", "#d9730d"}[i], cmp.Or(map[string]string{"holdfast": "Holdfast", "etcd": "etcd 3.7.3"}[s.name], s.name)
		add(`<polyline points="%s" fill="none" stroke="%s" stroke-width="1.5"/>`, strings.Join(points, " "), colour)
		add(`<text x="%d" y="22" fill="%s" font-weight="bold">%s</text>`, chartRight-160+85*i, colour, name)
	}
	add(`</svg>`)
	return os.WriteFile(path, []byte(b.String()), 0o644)
}
