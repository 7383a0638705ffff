package main

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"holdfast/bench/gate"
	"holdfast/bench/stats"
)

// A role is a server's part in the comparison.
type role int

const (
	build   role = iota // under test
	release             // gate.Baseline, unless a flag names another
	etcd                // its figures show the trend
	roles
)

func (r role) String() string { return [roles]string{"build", "release", "etcd"}[r] }

// percentiles are in ms. One that rests on too few requests is mostly chance, so it is left out.
var percentiles = []struct {
	name     string
	share    float64
	requests int
	noise    float64
}{
	{"median", 0.5, 1, gate.MedianNoise},
	{"p90", 0.9, 50, gate.P90Noise},
	{"p99", 0.99, 200, gate.P99Noise},
}

// A rule reports whether the build's figure counts against it, beside the release's. docs/dev/hardware.md states all.
type rule func(ours, released float64) bool

func timeRule(noise float64) rule {
	return func(ours, released float64) bool { return gate.Slower(ours, released, noise) }
}

// countRule bounds a count by the release's. Syncs and bytes depend on batching, so they scatter too.
func countRule(slack float64) rule {
	return func(ours, released float64) bool { return ours > gate.Scatter*released+slack }
}

// failureRule has no slack, because no work has a fault: where the release fails no request, the build may fail none.
func failureRule(ours, released float64) bool {
	return gate.MoreOften([]float64{ours}, []float64{released})
}

var costRules = [len(costs{})]struct {
	name string
	rule rule
}{
	flushes:         {"syncs a second", countRule(0.5)},
	writtenKB:       {"kB written a second", countRule(10)},
	cpuMilliseconds: {"ms of CPU a second", timeRule(1)},
	zeroKB:          {"kB of zeros in all", countRule(500)},
}

// sentFigure has no rule, because a server may spend bytes to save round trips.
const sentFigure = "kB sent to other sites a second"

// A figure is one row of the report. Less is better.
type figure struct {
	name   string
	values [roles]float64
	// unknown is set for a server that has got to too few requests of this kind. Its value then means nothing.
	unknown [roles]bool
	rule    rule // nil for a trend
}

// figuresOf returns the figures of one run of a pair.
func figuresOf(results [roles]result) (figures []figure) {
	for _, kind := range kindsOf(results) {
		figures = append(figures, failureFigure(results, kind))
		figures = append(figures, latencyFigures(results, kind)...)
	}
	for i, cost := range costRules {
		f := figure{name: cost.name, rule: cost.rule}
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
	f := figure{name: kind + ": % failed", rule: failureRule}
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
		f := figure{name: fmt.Sprintf("%s: %s in ms", kind, p.name)}
		for r := range roles {
			took := results[r].outcomes[kind].took
			f.values[r] = stats.Milliseconds(stats.Percentile(took, p.share))
			f.unknown[r] = len(took) < p.requests
		}
		if f.unknown[build] {
			continue
		}
		if !f.unknown[release] {
			// A disk that stalls now and then makes a percentile jump if one more request meets a stall.
			ours, released := results[build].outcomes[kind].took, results[release].outcomes[kind].took
			f.rule = timeRule(p.noise + samplingError(ours, p.share, -1) + samplingError(released, p.share, +1))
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

func (f figure) isWorse() bool { return f.rule != nil && f.rule(f.values[build], f.values[release]) }

// judge returns a sentence for each way in which the build is worse. They have no numbers, so runs can be compared.
func judge(results [roles]result) (findings []string) {
	for _, f := range figuresOf(results) {
		if f.isWorse() {
			findings = append(findings, f.name+" is worse than with the release")
		}
	}
	// A work that fails with the release too measures nothing.
	for _, kind := range kindsOf(results) {
		if o := results[build].outcomes[kind]; o.failed == o.count {
			findings = append(findings, kind+" never succeeds")
		}
	}
	return findings
}
