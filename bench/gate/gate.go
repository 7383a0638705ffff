// Package gate decides which measured figures block a release. Figures vary by a fifth between runs, so each rule asks
// for more than that. All suites of this module judge with it, and docs/dev/longer-runs.md has the rules in a table.
//
//	G1  A count blocks beyond its bound, which its suite states.
//	G2  Failed calls, and leases that clients gave up, do not block if a release has them as often (MoreOften).
//	G3  A time that the manual promises blocks if the median of PromiseRuns runs is beyond the promise.
//	G4  Any other time blocks at Slowdown times that of the baseline, in each of Pairs paired runs (Slower, Confirm).
//
// Every other figure is a trend, which is printed beside etcd's. A lost write or a broken guarantee is no figure, and
// fails its suite at once.
package gate

import "slices"

const (
	// Baseline is the release with which times are compared. It stays fixed, so that small losses cannot add up.
	Baseline = "0.6.0"
	// Slowdown is the multiple of the baseline's time that blocks.
	Slowdown = 1.5
	// Pairs is the number of paired runs that must all show a slowdown.
	Pairs = 2
	// PromiseRuns is the number of runs whose median is compared with a promised time.
	PromiseRuns = 3
	// Scatter is the factor by which the figures of equal runs differ.
	Scatter = 1.25
)

// These differences of latency, in ms, say nothing about a server. One wait for a busy processor causes them, and a
// higher percentile contains more such waits.
const (
	MedianNoise = 1
	P90Noise    = 5
	P99Noise    = 20
)

// Slower reports whether a time of one paired run counts against the build. noise has the unit of the times.
func Slower(ours, baseline, noise float64) bool {
	return ours > baseline && ours >= Slowdown*baseline+noise
}

// MoreOften reports whether the build has clearly more failures than another server: its median run is beyond the
// other's worst. Each slice has the failures of each run in the same scene, and is not empty.
func MoreOften[N int | float64](ours, theirs []N) bool {
	median := slices.Sorted(slices.Values(ours))[len(ours)/2]
	return float64(median) > Scatter*float64(slices.Max(theirs))
}

// Confirm returns the findings that each of Pairs paired runs has. It makes no further run once none is left. A finding
// must not contain a measured number, so that it can recur.
//
// The second run should reverse the order of the servers. A machine that gets slower then does not hit one of them
// twice.
func Confirm(run func(reversed bool) (findings []string, err error)) ([]string, error) {
	confirmed, err := run(false)
	for pair := 1; pair < Pairs && len(confirmed) > 0 && err == nil; pair++ {
		var again []string
		again, err = run(pair%2 == 1)
		confirmed = slices.DeleteFunc(confirmed, func(finding string) bool { return !slices.Contains(again, finding) })
	}
	if err != nil {
		return nil, err
	}
	return confirmed, nil
}
