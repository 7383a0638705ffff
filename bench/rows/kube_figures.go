package rows

import (
	"holdfast/bench/kubeload"
	"holdfast/bench/kubeobject"
	"holdfast/bench/stats"
)

// distribution returns figures with percentiles of durations.
func distribution(what string, h *stats.Histogram) []figure {
	var figures []figure
	for _, p := range []struct {
		name  string
		share float64
	}{{"p50", 0.5}, {"p90", 0.9}, {"p99", 0.99}, {"p99.9", 0.999}, {"longest", 1}} {
		figures = append(figures,
			figure{metric: what + " " + p.name, unit: "ms", value: stats.Milliseconds(h.Percentile(p.share))})
	}
	return figures
}

// writesInTime is the percentage of writes that began before the end of the run. It is 100 for a
// system that keeps up.
const writesInTime = "writes begun"

// writerFigures returns the figures of all writes together and of each kind.
func writerFigures(p *kubeload.Writer) []figure {
	var all stats.Histogram
	due, begun := 0, 0
	var byKind []figure
	for k, f := range p.Flows {
		all.Merge(&f.Latencies)
		due += f.Before(p.Length)
		begun += f.Next
		byKind = append(byKind, distribution(kubeobject.Kind(k).String(), &f.Latencies)...)
	}
	figures := distribution("write", &all)
	figures = append(figures,
		figure{metric: writesInTime, unit: "%", value: 100 * float64(begun) / float64(due)},
		figure{metric: "longest without renewal", unit: "s", value: p.Longest.Seconds()})
	return append(figures, byKind...)
}

func getFigures(g *kubeload.Gets) []figure {
	where := " at a follower"
	if g.Members == 1 {
		where = ""
	}
	return append(distribution("pod get"+where, &g.Pods), distribution("quiet get"+where, &g.Quiet)...)
}
