package main

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"holdfast/bench/stats"
)

// A role is a server's part in the comparison.
type role int

const (
	build role = iota // under test
	release
	etcd
	roles
)

func (r role) String() string { return [roles]string{"build", "release", "etcd"}[r] }

// A margin allows the build another server's figure times factor, plus slack. docs/dev/hardware.md states them all.
type margin struct{ factor, slack float64 }

func (m margin) limit(other float64) float64 { return other*m.factor + m.slack }

// failureMargin has no slack: where another server fails no request, the build may fail none.
var failureMargin = margin{factor: 1.25}

// mostFailures is the percentage of a kind of request that may fail beside servers that fail more.
const mostFailures = 1

// percentiles are in ms. One that rests on too few requests is mostly chance, so it is left out.
var percentiles = []struct {
	name     string
	share    float64
	requests int
	margin
}{
	{"median", 0.5, 1, margin{1.25, 1}},
	{"p90", 0.9, 50, margin{1.5, 5}},
	{"p99", 0.99, 200, margin{2, 20}},
}

// renewalSlack is by how many ms more a renewal may be slower than etcd's. Holdfast stores renewals, and etcd does not.
// It covers a commit across regions.
const renewalSlack = 100

// lessWork is by how many percentage points more the release must fail a kind of request until its costs say nothing.
const lessWork = 10

var costMargins = [len(costs{})]struct {
	name string
	margin
}{
	flushes:         {"syncs a second", margin{1.15, 0.5}},
	writtenKB:       {"kB written a second", margin{1.15, 10}},
	cpuMilliseconds: {"ms of CPU a second", margin{1.2, 1}},
	zeroKB:          {"kB of zeros in all", margin{1.15, 500}},
}

// sentFigure has no margin, because a server may spend bytes to save round trips.
const sentFigure = "kB sent to other sites a second"

// A figure is one row of the report. Less is better.
type figure struct {
	name    string
	values  [roles]float64
	margins map[role]margin // for the servers against which it is judged
}

// figuresOf returns the figures of one run of a pair.
func figuresOf(results [roles]result) (figures []figure) {
	releaseDidLess := false
	for _, kind := range kindsOf(results) {
		failed := failureFigure(results, kind)
		figures = append(append(figures, failed), latencyFigures(results, kind)...)
		releaseDidLess = releaseDidLess || failed.values[release] > failed.values[build]+lessWork
	}
	for i, cost := range costMargins {
		f := figure{name: cost.name}
		if !releaseDidLess { // requests that it has turned away have cost it nothing
			f.margins = map[role]margin{release: cost.margin}
		}
		for r := range roles {
			f.values[r] = results[r].costs[i]
		}
		figures = append(figures, f)
	}
	if results[build].sentKB > 0 {
		f := figure{name: sentFigure}
		for r := range roles {
			f.values[r] = results[r].sentKB
		}
		figures = append(figures, f)
	}
	return figures
}

func kindsOf(results [roles]result) (kinds []string) {
	for _, r := range results {
		kinds = slices.AppendSeq(kinds, maps.Keys(r.outcomes))
	}
	slices.Sort(kinds)
	return slices.Compact(kinds)
}

func failureFigure(results [roles]result, kind string) figure {
	f := figure{name: kind + ": % failed", margins: map[role]margin{release: failureMargin, etcd: failureMargin}}
	for r := range roles {
		f.values[r] = 100 // if the server has never got as far as this request
		if o := results[r].outcomes[kind]; o.count > 0 {
			f.values[r] = 100 * float64(o.failed) / float64(o.count)
		}
	}
	return f
}

func latencyFigures(results [roles]result, kind string) (figures []figure) {
	for _, p := range percentiles {
		ours := results[build].outcomes[kind].took
		if len(ours) < p.requests {
			continue
		}
		f := figure{name: fmt.Sprintf("%s: %s in ms", kind, p.name), margins: map[role]margin{}}
		for r := range roles {
			took, m := results[r].outcomes[kind].took, p.margin
			f.values[r] = stats.Milliseconds(stats.Percentile(took, p.share))
			if r == etcd && kind == renewal {
				m.slack += renewalSlack
			}
			if r != build && len(took) >= p.requests {
				m.slack += samplingError(ours, p.share, -1) + samplingError(took, p.share, +1)
				f.margins[r] = m
			}
		}
		figures = append(figures, f)
	}
	return figures
}

// samplingError returns by how many ms a percentile moves if its rank is one standard error lower or higher.
func samplingError(took []time.Duration, share, direction float64) float64 {
	moved := share + direction*math.Sqrt(share*(1-share)/float64(len(took)))
	return stats.Milliseconds((stats.Percentile(took, moved) - stats.Percentile(took, share)).Abs())
}

// worseThan returns the servers against which the build is beyond the margin.
func (f figure) worseThan() (others []role) {
	for r := range roles {
		if m, judged := f.margins[r]; judged && f.values[build] > m.limit(f.values[r]) {
			others = append(others, r)
		}
	}
	return others
}

func worse(figure string, than role) string {
	return fmt.Sprintf("%s is worse than with %s", figure, than)
}

// judge returns a sentence for each way in which the build is worse. They have no numbers, so runs can be compared.
func judge(results [roles]result) (findings []string) {
	for _, f := range figuresOf(results) {
		for _, other := range f.worseThan() {
			findings = append(findings, worse(f.name, other))
		}
	}
	// No work has a fault. Without this rule, failures would pass wherever both other servers are overloaded.
	for _, kind := range kindsOf(results) {
		switch o := results[build].outcomes[kind]; {
		case o.failed == o.count:
			findings = append(findings, kind+" never succeeds")
		case o.failed*100 > o.count*mostFailures:
			findings = append(findings, kind+" fails too often, whatever the other servers do")
		}
	}
	return findings
}
