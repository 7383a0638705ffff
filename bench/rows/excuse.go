package rows

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"holdfast/bench/chart"
	"holdfast/bench/gate"
	"holdfast/bench/systems"
	"holdfast/internal/testkit/launch"
)

// releaseName is the name of the last release among the figures of a report.
const releaseName = "release"

// rowsWithFailures returns the rows that have more failed calls or lost leases than their bounds allow.
func (r *report) rowsWithFailures() (names []string, err error) {
	lines, err := r.lines()
	for _, l := range lines {
		if l.failuresBeyondBound && !slices.Contains(names, l.Row) {
			names = append(names, l.Row)
		}
	}
	return names, err
}

// measureLastRelease runs those rows with the last release too, because it may fail as often (gate.G2).
func (r *report) measureLastRelease(ctx context.Context, dir string) error {
	names, err := r.rowsWithFailures()
	if err != nil || len(names) == 0 {
		return err
	}
	chosen, err := chooseRows(strings.Join(names, ","))
	if err != nil {
		return err
	}
	last, err := launch.LastRelease()
	if err != nil {
		return fmt.Errorf("find the last release: %w", err)
	}
	release, err := systems.Holdfast(releaseName, last.Binary)
	if err != nil {
		return err
	}
	// The chart has only the two compared systems.
	defer func(timelines []chart.Timeline) { r.timelines = timelines }(slices.Clone(r.timelines))
	for _, row := range chosen {
		for repeat := range r.settings.repeatsOf(row) {
			if err := r.run(ctx, dir, row, release, repeat); err != nil {
				return err
			}
		}
	}
	return nil
}

// releaseFailsAsOften reports whether the last release excuses a line. Its figures are percentages of successes.
func (r *report) releaseFailsAsOften(l line) bool {
	failures := func(successes []float64) (percentages []float64) {
		for _, percent := range successes {
			percentages = append(percentages, 100-percent)
		}
		return percentages
	}
	ours, theirs := failures(l.HoldfastRuns), failures(r.values[key(l.Row, l.Metric, releaseName)])
	releaseFails := slices.ContainsFunc(theirs, func(percent float64) bool { return percent > 0 })
	return releaseFails && !gate.MoreOften(ours, theirs)
}
