package endurance

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"

	"holdfast/bench/gate"
	"holdfast/bench/stats"
)

const (
	// The bound is twice the most that was retained within boundWindow, plus boundSlack.
	boundWindow = 5 * time.Minute
	boundSlack  = 256 << 20
	// Caches and live data grow in the first third of a run. A shorter run than this has no steady part after that.
	shortestTrend = 15 * time.Minute
)

// A resource is something that a member must not need ever more of.
type resource struct {
	name  string
	slack float64 // a difference that does not count
	time  bool    // it follows the speed of the machine, so it is judged by gate.G4
	// of returns its use between two readings.
	of func(before, now reading, member int) float64
}

var resources = []resource{
	{"memory, MB", 16, false, func(_, now reading, i int) float64 { return float64(now.members[i].memory) / 1e6 }},
	{"descriptors", 20, false, func(_, now reading, i int) float64 { return float64(now.members[i].descriptors) }},
	{"CPU per request, µs", 0, true, func(before, now reading, i int) float64 {
		return stats.Microseconds(now.members[i].cpu-before.members[i].cpu) / float64(max(1, now.served-before.served))
	}},
}

// roles names the members that run from the start until the rolling restart.
var roles = [killedMember]string{"leader", "follower"}

// steady returns a member's use of a resource from the end of the first third of the run until the rolling restart.
// Each value covers several readings, and so includes the work of a compaction.
func (r *enduranceRun) steady(what resource, member int) (values []float64) {
	const span = 5
	for i, now := range r.readings {
		if i >= span && now.at >= r.lasting/3 && now.at < r.restartAt() {
			values = append(values, what.of(r.readings[i-span], now, member))
		}
	}
	return values
}

// bound returns the size that a store may have at the i-th reading.
func (r *enduranceRun) bound(i int) int64 {
	var retained int64
	for _, earlier := range slices.Backward(r.readings[:i+1]) {
		if r.readings[i].at-earlier.at > boundWindow {
			break
		}
		retained = max(retained, earlier.retained)
	}
	return 2*retained + boundSlack
}

// peak returns the largest value of a figure among the readings, and its position.
func (r *enduranceRun) peak(figure func(i int) float64) (most float64, at int) {
	for i := range r.readings {
		if value := figure(i); value > most {
			most, at = value, i
		}
	}
	return most, at
}

// These are figures of the i-th reading. Sizes are in MB.
func (r *enduranceRun) storeMB(i int) float64      { return float64(r.readings[i].largest().store) / 1e6 }
func (r *enduranceRun) memoryMB(i int) float64     { return float64(r.readings[i].largest().memory) / 1e6 }
func (r *enduranceRun) boundMB(i int) float64      { return float64(r.bound(i)) / 1e6 }
func (r *enduranceRun) shareOfBound(i int) float64 { return r.storeMB(i) / r.boundMB(i) }

// last returns the last reading, which is zero if there is none.
func (r *enduranceRun) last() reading {
	if len(r.readings) == 0 {
		return reading{}
	}
	return r.readings[len(r.readings)-1]
}

// rate returns the MB that were written in a second.
func (r *enduranceRun) rate() float64 {
	return float64(r.last().written) / 1e6 / max(1, r.last().at.Seconds())
}

// judge returns the violations of E1, E2 and E5, and those of E3 that are no times.
func (r *enduranceRun) judge() error {
	problems := []error{r.err}
	if share, i := r.peak(r.shareOfBound); share > 1 {
		problems = append(problems, fmt.Errorf("after %v a store has %.0f MB, and the bound is %.0f MB",
			r.readings[i].at.Round(time.Second), r.storeMB(i), r.boundMB(i)))
	}
	if r.err != nil {
		return errors.Join(problems...)
	}
	if r.rate() < r.megabytes/2 {
		problems = append(problems, fmt.Errorf("only %.1f of %v MB were written in a second", r.rate(), r.megabytes))
	}
	if r.lasting < shortestTrend {
		return errors.Join(problems...)
	}
	for member, role := range roles {
		for _, what := range resources {
			if thirds, rising := trend(r.steady(what, member), what.slack); rising && !what.time {
				problems = append(problems, fmt.Errorf("the %s's %s keeps rising: %.0f", role, what.name, thirds))
			}
		}
	}
	return errors.Join(problems...)
}

// trend returns the medians of the thirds of values, and whether each is clearly above the one before it. Medians
// ignore the faults. A single step, such as a cache that has filled, is no trend.
func trend(values []float64, slack float64) (thirds [3]float64, rising bool) {
	const step = 1.07
	for i := range thirds {
		thirds[i] = stats.Median(values[i*len(values)/3 : (i+1)*len(values)/3])
	}
	return thirds, thirds[1] > step*thirds[0] && thirds[2] > step*thirds[1] && thirds[2]-thirds[0] > slack
}

// An enduranceFigure is a figure of a whole run. Less is better.
type enduranceFigure struct {
	name         string
	value, slack float64
	time         bool
}

func (r *enduranceRun) figures() []enduranceFigure {
	store, _ := r.peak(r.storeMB)
	last := r.last()
	figures := []enduranceFigure{
		{"largest store, MB", store, 64, false},
		{"failed attempts, %", 100 * float64(last.failed) / float64(max(1, last.failed+last.served)), 0.2, false},
	}
	for member, role := range roles {
		for _, what := range resources {
			usual := stats.Median(r.steady(what, member))
			figures = append(figures, enduranceFigure{role + "'s " + what.name, usual, what.slack, what.time})
		}
	}
	return figures
}

// findings returns the violations that count only if a second run has them too: a CPU time that keeps rising (E3), and
// those of E4. release may be nil.
func (r *enduranceRun) findings(release *enduranceRun) (findings []string) {
	for member, role := range roles {
		for _, what := range resources {
			_, rising := trend(r.steady(what, member), what.slack)
			if what.time && rising && r.lasting >= shortestTrend {
				findings = append(findings, fmt.Sprintf("the %s's %s keeps rising", role, what.name))
			}
		}
	}
	if release == nil {
		return findings
	}
	before := release.figures()
	for i, f := range r.figures() {
		worse := f.value > gate.Scatter*before[i].value+f.slack
		if f.time {
			worse = gate.Slower(f.value, before[i].value, f.slack)
		}
		if worse {
			findings = append(findings, "the "+f.name+" is worse than with the release")
		}
	}
	if gate.Slower(1/r.rate(), 1/release.rate(), 0) {
		findings = append(findings, "the write rate is worse than with the release")
	}
	return findings
}

// writeEnduranceTable prints a column for each run, and the rules that the other systems have broken.
func writeEnduranceTable(out io.Writer, runs []*enduranceRun) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	row := func(name, format string, cell func(*enduranceRun) any) {
		fmt.Fprint(w, name)
		for _, r := range runs {
			fmt.Fprintf(w, "\t"+format, cell(r))
		}
		fmt.Fprintln(w)
	}
	row("", "%s", func(r *enduranceRun) any { return r.system })
	row("requests", "%d", func(r *enduranceRun) any { return r.last().served })
	row("written, MB a second", "%.1f", func(r *enduranceRun) any { return r.rate() })
	row("largest share of the bound", "%.2f", func(r *enduranceRun) any {
		share, _ := r.peak(r.shareOfBound)
		return share
	})
	for i, f := range runs[0].figures() {
		row(f.name, "%.1f", func(r *enduranceRun) any { return r.figures()[i].value })
	}
	if runs[0].lasting < shortestTrend {
		fmt.Fprintf(w, "Trends were not judged, because that needs a run of %v.\n", shortestTrend)
	}
	for _, r := range runs[1:] {
		if err := r.judge(); err != nil {
			fmt.Fprintf(w, "\n%s would fail:\n%v\n", r.system, err)
		}
	}
	return w.Flush()
}
