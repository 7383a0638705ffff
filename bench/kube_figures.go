package main

import (
	"holdfast/bench/kubeobject"
	"holdfast/bench/stats"
)

// distribution returns figures with percentiles of durations.
func distribution(what string, h *stats.Histogram) []figure {
	var figures []figure
	for _, p := range []struct {
		name  string
		share float64
	}{{"p50", 0.5}, {"p99", 0.99}, {"p99.9", 0.999}, {"longest", 1}} {
		figures = append(figures,
			figure{metric: what + " " + p.name, unit: "ms", value: stats.Milliseconds(h.Percentile(p.share))})
	}
	return figures
}

// writesInTime is the percentage of writes that began before the end of the run. It is 100 for a
// system that keeps up.
const writesInTime = "writes begun"

// figures returns the figures of all writes together and of each kind.
func (p *kubeWriter) figures() []figure {
	var all stats.Histogram
	due, begun := 0, 0
	var byKind []figure
	for k, f := range p.flows {
		all.Merge(&f.latencies)
		due += f.before(p.length)
		begun += f.next
		byKind = append(byKind, distribution(kubeobject.Kind(k).String(), &f.latencies)...)
	}
	figures := distribution("write", &all)
	figures = append(figures,
		figure{metric: writesInTime, unit: "%", value: 100 * float64(begun) / float64(due)},
		figure{metric: "longest without renewal", unit: "s", value: p.longest.Seconds()})
	return append(figures, byKind...)
}

// written returns the number of completed writes.
func (p *kubeWriter) written() int {
	n := 0
	for _, f := range p.flows {
		n += f.puts + f.deletes
	}
	return n
}

// grown returns the increase in the number of pods.
func (p *kubeWriter) grown() int {
	return p.flows[kubeobject.Pod].creates - p.flows[kubeobject.Pod].deletes
}
