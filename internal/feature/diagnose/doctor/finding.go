package doctor

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"holdfast/internal/feature/diagnose/remedy"
	"holdfast/internal/lib/invariant"
	"holdfast/internal/lib/shell"
)

// Severity is the severity of a condition. The highest one found is the exit code.
type Severity int

// The severities.
const (
	Warning Severity = 1 // the cluster works, but not well, or not for long
	Error   Severity = 2 // something is broken, or acknowledged writes are in danger
)

// String returns the name of the severity.
func (s Severity) String() string {
	if s == Error {
		return "error"
	}
	return "warning"
}

// MarshalText returns the name of the severity.
func (s Severity) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// Condition is a possible problem. Names in braces in Sentence and Advice are placeholders for details.
// An Advice of several lines is a sequence of steps. A line such as {remedy:restore} stands for that remedy.
type Condition Finding

// Finding is a condition that was found.
type Finding struct {
	ID       string   `json:"id"`
	Severity Severity `json:"severity"`
	Sentence string   `json:"sentence"`
	Advice   string   `json:"advice"`
}

// ExitCode returns the exit code for findings: 0 for none, 1 if there are only warnings, and 2 if there is an error.
func ExitCode(findings []Finding) int {
	worst := Severity(0)
	for _, f := range findings {
		worst = max(worst, f.Severity)
	}
	return int(worst)
}

var placeholder = regexp.MustCompile(`\{[a-z]+\}`)

// reportedReason may be among the pairs of any finding. Its text is the member's own explanation, which follows the
// sentence unless it is empty.
const reportedReason = "reported reason"

type findingList struct {
	findings        []Finding
	steps           map[Finding][]Step // the advice of each finding
	next            map[Finding]string // its command for Verdict.Next
	shape           remedy.Shape
	connectionFlags []string          // the flags to reach the cluster
	names           map[string]string // the member's name for each endpoint, where it is known
}

// add adds a finding for a condition of the table. pairs has the names of the placeholders, each
// followed by its text, which is escaped for terminals.
func (r *findingList) add(id string, pairs ...string) { r.addAdvised(id, "", pairs...) }

// addAdvised adds a finding for the condition with this id, unless the same one is there already. A non-empty advice replaces the
// condition's default; each of its lines is a step. pairs alternates the name of a {placeholder} in those texts and its value.
func (r *findingList) addAdvised(id, advice string, pairs ...string) {
	i := slices.IndexFunc(conditions, func(c Condition) bool { return c.ID == id })
	invariant.Check(i >= 0 && len(pairs)%2 == 0, "condition %s is not in the table, or its pairs are odd", id)
	c := conditions[i]
	fill := func(text string) string {
		return placeholder.ReplaceAllStringFunc(text, func(name string) string {
			for p := 0; p < len(pairs); p += 2 {
				if name == "{"+pairs[p]+"}" {
					return pairs[p+1]
				}
			}
			invariant.Check(false, "the sentence of %s says %s, which stands for nothing", id, name)
			return name
		})
	}
	steps, next := r.stepsOf(id, cmp.Or(advice, c.Advice), fill)
	var lines []string
	for i, step := range steps {
		lines = append(lines, step.Text)
		if len(steps) > 1 {
			lines[i] = fmt.Sprintf("%d. %s", i+1, lines[i])
		}
	}
	sentence := fill(c.Sentence)
	for pair := range slices.Chunk(pairs, 2) {
		if pair[0] == reportedReason && pair[1] != "" {
			sentence += " The reason: " + strings.TrimSuffix(pair[1], ".") + "."
		}
	}
	// Scripts may look for a released sentence, so the name follows it.
	if strings.Contains(c.Sentence, "{endpoint}") {
		if name := r.names[fill("{endpoint}")]; name != "" {
			sentence += " The endpoint belongs to " + name + "."
		}
	}
	f := Finding{c.ID, c.Severity, shell.Text(sentence), strings.Join(lines, "\n")}
	if r.steps == nil {
		r.steps, r.next = map[Finding][]Step{}, map[Finding]string{}
	}
	if r.steps[f] == nil {
		r.findings, r.steps[f], r.next[f] = append(r.findings, f), steps, next
	}
}

// sorted returns the findings, the most severe first, and then in the order of the table of conditions.
func (r *findingList) sorted() []Finding {
	place := func(f Finding) int {
		return slices.IndexFunc(conditions, func(c Condition) bool { return c.ID == f.ID })
	}
	slices.SortStableFunc(r.findings, func(a, b Finding) int {
		return cmp.Or(cmp.Compare(b.Severity, a.Severity), cmp.Compare(place(a), place(b)))
	})
	return r.findings
}
