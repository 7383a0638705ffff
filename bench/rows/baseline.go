package rows

import (
	"regexp"
	"slices"
	"strings"

	"holdfast/bench/gate"
)

// extremes matches the metrics that rest on the slowest few requests of a run. Equal runs differ in them by multiples,
// so only a promise of the manual judges them.
var extremes = regexp.MustCompile(`longest|p99\.9|^beside |^put after |^writes stopped$`)

// ofTheMachine matches the metrics that measure the disk, a link or an etcd, and not this build.
var ofTheMachine = regexp.MustCompile(`^fdatasync|^one sync$|^one round trip$|^source's put p99$`)

// asTime returns a figure as a time in ms, and the difference that is noise. ok is false if
// the baseline does not judge it.
func asTime(l line, value float64) (time, noise float64, ok bool) {
	noise = gate.MedianNoise
	if strings.Contains(l.Metric, "p99") {
		noise = gate.P99Noise
	} else if strings.HasPrefix(l.Metric, "cpu") { // it contains no wait for a processor
		noise = 0
	}
	switch {
	case extremes.MatchString(l.Metric), ofTheMachine.MatchString(l.Metric):
		return 0, 0, false
	case l.Unit == "µs":
		return value / 1000, noise, true
	case l.Unit == "ms":
		return value, noise, true
	case l.Unit == "s":
		return 1000 * value, noise, true
	case strings.HasSuffix(l.Unit, "/s"):
		return 1000 / value, 0, true
	}
	return 0, 0, false
}

// slowerThanBaseline reports whether a line has a time that blocks a release (gate.G4). A promised time has its own
// rule.
func (r *report) slowerThanBaseline(l line) bool {
	promised := slices.ContainsFunc(bounds(r.settings), func(m mark) bool {
		return m.kind == promisedTime && m.Row == l.Row && m.Metric == l.Metric
	})
	pairs := min(len(l.HoldfastRuns), len(l.PeerRuns))
	if !r.settings.baseline || promised || pairs < gate.Pairs {
		return false
	}
	for i := range pairs {
		ours, noise, isTime := asTime(l, l.HoldfastRuns[i])
		theirs, _, _ := asTime(l, l.PeerRuns[i])
		if !isTime || !gate.Slower(ours, theirs, noise) {
			return false
		}
	}
	return true
}
