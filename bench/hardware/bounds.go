package main

import (
	"fmt"
	"slices"
)

// A bound limits a count of one pair, whatever the release has. The figure may be at most etcd's times the factor,
// plus the slack.
type bound struct {
	figure        string
	factor, slack float64
}

// boundsOf has the bounds of each pair. docs/dev/hardware.md states them all.
var boundsOf = map[string][]bound{
	"registry@small-volume": {{figure: "syncs a second", slack: 20}},
	"idle@zones":            {{figure: sentFigure, factor: 1.5}},

	// A read takes one round trip of 70 ms, not two.
	"readers@regions": {
		{figure: "get at leader: median in ms", slack: 105},
		{figure: "get at follower: median in ms", slack: 105},
	},
}

// judgeBounds returns a sentence for each bound that the build breaks. Like those of judge, they have no measured
// numbers.
func judgeBounds(bounds []bound, results [roles]result) (findings []string) {
	figures := figuresOf(results)
	for _, b := range bounds {
		switch i := slices.IndexFunc(figures, func(f figure) bool { return f.name == b.figure }); {
		case i < 0:
			findings = append(findings, b.figure+" has a bound, but was not measured")
		case figures[i].values[build] > b.factor*figures[i].values[etcd]+b.slack:
			findings = append(findings, fmt.Sprintf("%s is over %g times etcd's plus %g", b.figure, b.factor, b.slack))
		}
	}
	return findings
}
