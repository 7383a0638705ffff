package main

import (
	"fmt"
	"slices"
)

// A bound keeps an advantage over etcd, which the margins alone would let the build lose. The figure may be at most
// etcd's times the factor, plus the slack.
type bound struct {
	figure string
	margin
}

var (
	atMostEtcd = margin{factor: 1}
	lightP99   = bound{"light put: p99 in ms", atMostEtcd}
	throughput = bound{"1,000 heavy puts: median in ms", atMostEtcd}
)

// boundsOf has the bounds of each pair. docs/dev/hardware.md states them all.
var boundsOf = map[string][]bound{
	"registry@small-volume": {{"syncs a second", margin{slack: 20}}},
	"idle@zones":            {{"ms of CPU a second", atMostEtcd}, {sentFigure, margin{factor: 1.3}}},

	"snapshot@small-volume": {lightP99},
	"defrag@sd-card":        {lightP99},
	"busy@sd-card":          {lightP99, throughput},
	"busy@sd-card+used":     {lightP99, throughput},
	"import@sd-card":        {lightP99, throughput},
	"import@sd-card+used":   {lightP99, throughput},
	"reboot@hard-disk":      {{"update pod: median in ms", atMostEtcd}},

	// These are 1.15 round trips of 70 ms.
	"readers@regions": {
		{"get at leader: median in ms", margin{slack: 80.5}},
		{"get at follower: median in ms", margin{slack: 80.5}},
	},
}

// tradeOffs has the costs that follow from a bound on latency. 0.5.0 avoids them by letting requests wait, so they are
// compared with etcd's instead of the release's.
var tradeOffs = map[string]bound{
	"readers@regions":  {"ms of CPU a second", atMostEtcd},              // fewer reads share a confirmation
	"reboot@hard-disk": {"syncs a second", costMargins[flushes].margin}, // fewer writes share a sync
}

// judgePair returns the findings of the margins and of the pair's bounds.
func judgePair(name string, results [roles]result) []string {
	findings, bounds := judge(results), slices.Clone(boundsOf[name])
	if cost, traded := tradeOffs[name]; traded {
		findings = slices.DeleteFunc(findings, func(f string) bool { return f == worse(cost.figure, release) })
		bounds = append(bounds, cost)
	}
	return append(findings, judgeBounds(bounds, results)...)
}

// judgeBounds returns a sentence for each bound that the build breaks. Like those of judge, they have no measured
// numbers.
func judgeBounds(bounds []bound, results [roles]result) (findings []string) {
	figures := figuresOf(results)
	for _, b := range bounds {
		switch i := slices.IndexFunc(figures, func(f figure) bool { return f.name == b.figure }); {
		case i < 0:
			findings = append(findings, b.figure+" has a bound, but was not measured")
		case figures[i].values[build] > b.limit(figures[i].values[etcd]):
			findings = append(findings, fmt.Sprintf("%s is over %g times etcd's plus %g", b.figure, b.factor, b.slack))
		}
	}
	return findings
}
