package check

import (
	"fmt"
	"strings"
)

// Checker checks one guarantee over a whole history. It has no goroutines, clocks or random
// numbers, so it always gives the same verdict on the same history.
type Checker interface {
	// Name returns the name of the guarantee, in one or two words.
	Name() string
	// Judge looks for violations. It must not change the history.
	Judge(h *History) Verdict
}

// Verdict is the result of a checker.
type Verdict struct {
	Checker    string
	Judged     int         // number of things checked; a checker that checked nothing has proved nothing
	Undecided  int         // number of things that could not be decided, because too little was observed or the budget was used up
	Violations []Violation // at most maxViolations, the earliest first
}

// Violation is one violation of a guarantee.
type Violation struct {
	Checker string
	Text    string // a sentence that names operations, watchers or members by their ids in the history
}

func (v Violation) Error() string { return v.Checker + ": " + v.Text }

// maxViolations limits the report of one checker on one history, because one wrong member can break
// thousands of reads.
const maxViolations = 20

func (v *Verdict) violate(format string, args ...any) {
	if len(v.Violations) < maxViolations {
		v.Violations = append(v.Violations, Violation{v.Checker, fmt.Sprintf(format, args...)})
	}
}

// All returns every checker, the fast ones first.
func All() []Checker {
	return []Checker{Revisions{}, Accounts{}, Reads{}, Watches{}, Compactions{}, Leases{}, Kept{}, Replicas{}, Elections{}, Progress{}, Linearizable{}}
}

// Judge runs the given checkers, or all of them if none is given, on a history.
func Judge(h *History, checkers ...Checker) Report {
	if len(checkers) == 0 {
		checkers = All()
	}
	shared := *h
	shared.timeline = newTimeline(h)
	var r Report
	for _, c := range checkers {
		r = append(r, c.Judge(&shared))
	}
	return r
}

// Report has the verdicts on one history.
type Report []Verdict

// Violations returns the violations of all checkers.
func (r Report) Violations() (all []Violation) {
	for _, v := range r {
		all = append(all, v.Violations...)
	}
	return all
}

// Err returns nil if there is no violation, otherwise an error with one line for each.
func (r Report) Err() error {
	var lines []string
	for _, v := range r.Violations() {
		lines = append(lines, v.Error())
	}
	if lines == nil {
		return nil
	}
	return fmt.Errorf("%d guarantees are violated:\n%s", len(lines), strings.Join(lines, "\n"))
}

// String returns one line for each checker, with the numbers of its verdict.
func (r Report) String() string {
	var b strings.Builder
	for _, v := range r {
		fmt.Fprintf(&b, "%-14s judged %6d, undecided %4d, violated %d\n", v.Checker, v.Judged, v.Undecided, len(v.Violations))
	}
	return b.String()
}
