package rows

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"strings"
)

//go:embed goals.json
var goalsFile []byte

// fdatasyncMetric is the metric of put-1 with which its latency is compared.
const fdatasyncMetric = "fdatasync 4 KiB p50"

// A mark is the target for a metric of a row: a ratio to etcd, a value, or a rule. It is a bound, which fails the run,
// or a goal, which is only printed.
type mark struct {
	Row          string  `json:"row"`
	Metric       string  `json:"metric"`
	Ratio        float64 `json:"ratio,omitempty"`        // must not be reached
	RatioAtLeast float64 `json:"ratioAtLeast,omitempty"` // minimum
	Value        float64 `json:"value,omitempty"`        // maximum, in the unit of the metric
	ValueAtLeast float64 `json:"valueAtLeast,omitempty"` // minimum
	Rule         string  `json:"rule,omitempty"`

	page     string // of the manual that promises a bound; "" for a goal
	everyRun bool   // each repetition must keep the value, and not only their median
	kind     kind   // of a bound
}

// A kind says which rule of package gate judges a bound.
type kind int

const (
	plainCount   kind = iota // G1
	successRate              // G2; a percentage of calls or leases
	promisedTime             // G3
)

// singlePutMark is the rule for the latency of a single client's put.
const singlePutMark = "1.5 x fdatasync + 0.1 ms"

func readMarks(content []byte) ([]mark, error) {
	var marks []mark
	if err := json.Unmarshal(content, &marks); err != nil {
		return nil, fmt.Errorf("goals.json: %w", err)
	}
	for _, m := range marks {
		if m.Rule != "" && m.Rule != singlePutMark {
			return nil, fmt.Errorf("goals.json: the bench does not know how to hold %q", m.Rule)
		}
	}
	return marks, nil
}

// compares reports whether a mark needs the figure of the other system.
func (m mark) compares() bool { return m.Ratio > 0 || m.RatioAtLeast > 0 }

// hold returns the mark in words, and whether a line reaches it. fdatasync is in ms.
func (m mark) hold(l line, fdatasync float64) (string, bool) {
	var words []string
	reached := true
	demand := func(ok bool, format string, args ...any) {
		words = append(words, fmt.Sprintf(format, args...))
		reached = reached && ok
	}
	if m.Ratio > 0 {
		demand(l.Ratio < m.Ratio, "ratio < %.2f", m.Ratio)
	}
	if m.RatioAtLeast > 0 {
		demand(l.Ratio >= m.RatioAtLeast, "ratio >= %.2f", m.RatioAtLeast)
	}
	if m.Value > 0 {
		demand(l.Holdfast <= m.Value, "<= %g %s", m.Value, l.Unit)
	}
	if m.ValueAtLeast > 0 {
		demand(l.Holdfast >= m.ValueAtLeast, ">= %g %s", m.ValueAtLeast, l.Unit)
	}
	if m.Rule != "" {
		most := 1.5*fdatasync + 0.1
		demand(l.Holdfast <= most, "<= %.3f ms (%s)", most, m.Rule)
	}
	return strings.Join(words, ", "), reached
}
