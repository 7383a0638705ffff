package main

import (
	"cmp"
	"slices"
)

// collectingRow is the row "get" without cmd/holdfast/latecollect, which does nothing if the environment has GOGC.
const collectingRow = "get, GOGC=100"

// shortRuns is how often a command runs that takes milliseconds, and has an aim. A test sets it lower.
var shortRuns = 15

// medianRun runs a command several times, and returns the run with the median CPU time.
func (t *trial) medianRun(r row) (cost, error) {
	runs := make([]cost, shortRuns)
	for i := range runs {
		var err error
		if runs[i], err = t.command(r); err != nil {
			return cost{}, err
		}
	}
	slices.SortFunc(runs, func(a, b cost) int { return cmp.Compare(a.cpu, b.cpu) })
	median := runs[len(runs)/2]
	median.runs = len(runs)
	return median, nil
}
