package doctor

import (
	"cmp"
	"slices"

	"holdfast/internal/lib/invariant"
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

// Finding is a condition that was found, in words.
type Finding struct {
	ID       string   `json:"id"`
	Severity Severity `json:"severity"`
	Sentence string   `json:"sentence"`
	Advice   string   `json:"advice"`
	// Member is the id of the member that the finding is about. It is empty for the whole cluster, for a data
	// directory, and for an endpoint whose member is unknown.
	Member     string `json:"member,omitempty"`
	MemberName string `json:"memberName,omitempty"`
}

// ExitCode returns the exit code for findings: 0 for none, 1 if there are only warnings, and 2 if there is an error.
func ExitCode(findings []Finding) int {
	worst := Severity(0)
	for _, f := range findings {
		worst = max(worst, f.Severity)
	}
	return int(worst)
}

// condition is a row of the table. Names in braces in its texts are placeholders, which the renderer fills. An advice
// of several lines is a sequence of steps. A mark such as {remedy:restore} stands for that remedy.
type condition struct {
	id       string
	severity Severity
	sentence string
	advice   string
	hides    *hiding // may be nil
}

// hiding lists the conditions that another one explains, or makes meaningless. They are not reported beside it.
type hiding struct {
	ids        []string
	sameMember bool
}

func hidesAll(ids ...string) *hiding      { return &hiding{ids, false} }
func hidesAtMember(ids ...string) *hiding { return &hiding{ids, true} }

// finding is a condition, a subject and arguments.
type finding struct {
	row     int     // in conditions
	subject *member // nil for the whole cluster, and for a data directory
	advice  string  // replaces the condition's, unless it is empty
	args    []any   // names of placeholders, each followed by a value that renderer.write knows
}

// findingList collects what the checks find.
type findingList []finding

// add adds a finding for the condition with an id.
func (r *findingList) add(id string, subject *member, args ...any) {
	r.addAdvised(id, "", subject, args...)
}

// addAdvised is add with an advice that depends on the cluster.
func (r *findingList) addAdvised(id, advice string, subject *member, args ...any) {
	row := slices.IndexFunc(conditions, func(c condition) bool { return c.id == id })
	invariant.Check(row >= 0 && len(args)%2 == 0, "condition %s is not in the table, or its arguments are odd", id)
	*r = append(*r, finding{row, subject, advice, args})
}

// has reports whether a condition was found.
func (r *findingList) has(id string) bool {
	return slices.ContainsFunc(*r, func(f finding) bool { return conditions[f.row].id == id })
}

func (f finding) isHiddenBy(other finding) bool {
	h := conditions[other.row].hides
	return h != nil && slices.Contains(h.ids, conditions[f.row].id) && (!h.sameMember || f.subject == other.subject)
}

// shown returns the findings that no other one hides, the most severe first, and then in the order of the table (Y4).
func (r *findingList) shown() []finding {
	shown := slices.DeleteFunc(slices.Clone(*r), func(f finding) bool { return slices.ContainsFunc(*r, f.isHiddenBy) })
	slices.SortStableFunc(shown, func(a, b finding) int {
		return cmp.Or(cmp.Compare(conditions[b.row].severity, conditions[a.row].severity), cmp.Compare(a.row, b.row))
	})
	return shown
}
