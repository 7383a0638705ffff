package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"

	"holdfast/internal/feature/diagnose/remedy"
	"holdfast/internal/lib/invariant"
	"holdfast/internal/lib/lazy"
	"holdfast/internal/lib/shell"
)

// renderer puts findings into words.
type renderer struct {
	shape           remedy.Shape
	connectionFlags []string // the flags to reach the cluster
	// Scripts may look for a released sentence, so commands tell a member by its endpoint. With addNames its name
	// follows the sentence. With byName, as in the console, the name takes the endpoint's place.
	addNames, byName bool
}

// written is a finding in words, with what a verdict takes from it.
type written struct {
	Finding
	steps []Step
	next  string // the command for Verdict.Next
}

// The types of arguments, besides those of the cases in write.
type (
	size     int64                // bytes
	phrase   []any                // values without anything between them
	groups   map[string][]*member // members by a value in which they differ
	peerPort struct{ *member }
	through  struct{ *member } // its endpoint in a command
)

// reportedReason may be among the arguments of any finding. It is the member's own explanation, which follows the
// sentence unless it is empty.
const reportedReason = "reported reason"

var (
	placeholder = lazy.Regexp(`\{[a-z]+\}`)
	withoutAt   = strings.NewReplacer("member at {endpoint}", "member {endpoint}",
		"learner at {endpoint}", "learner {endpoint}")
)

// writeAll returns the findings that are shown, each once.
func (w renderer) writeAll(r *findingList) (all []written) {
	for _, f := range r.shown() {
		one := w.writeFinding(f)
		if !slices.ContainsFunc(all, func(other written) bool { return other.Finding == one.Finding }) {
			all = append(all, one)
		}
	}
	return all
}

// findingsOf returns the part of all that callers see. It is never nil.
func findingsOf(all []written) []Finding {
	findings := []Finding{}
	for _, one := range all {
		findings = append(findings, one.Finding)
	}
	return findings
}

// writeFinding fills the placeholders with the arguments. A subject stands for {endpoint}, {name}, {id} and {member}
// unless an argument does, and {manual} for the condition's section. All text is escaped for terminals.
func (w renderer) writeFinding(f finding) written {
	c := conditions[f.row]
	values := map[string]any{reportedReason: "", "manual": remedy.InManual(Section(c.id))}
	one, m := written{Finding: Finding{ID: c.id, Severity: c.severity}}, cmp.Or(f.subject, &member{})
	if f.subject != nil {
		values["endpoint"], values["name"], values["id"], values["member"] = m, m.label(), m.hexID(), m.handle
	}
	if m.id != 0 {
		one.Member, one.MemberName = m.hexID(), shell.Text(cmp.Or(m.name, ownReport(m.overview).GetMember().GetName()))
	}
	for pair := range slices.Chunk(f.args, 2) {
		values[pair[0].(string)] = pair[1]
	}
	fill := func(text string) string {
		return placeholder().ReplaceAllStringFunc(text, func(name string) string {
			value, ok := values[strings.Trim(name, "{}")]
			invariant.Check(ok, "a text of %s says %s, which stands for nothing", c.id, name)
			return w.write(value)
		})
	}
	sentence := c.sentence
	if w.byName && m.name != "" {
		sentence = withoutAt.Replace(sentence)
	}
	sentence = fill(sentence)
	if reason := w.write(values[reportedReason]); reason != "" {
		sentence += " The reason: " + strings.TrimSuffix(reason, ".") + "."
	}
	switch {
	case !w.addNames || m.name == "" || !strings.Contains(c.sentence, "{endpoint}"):
	case m.shared:
		sentence += " The member is " + m.name + "."
	default:
		sentence += " The endpoint belongs to " + m.name + "."
	}
	one.steps, one.next = w.stepsOf(c.id, cmp.Or(f.advice, c.advice), fill)
	var lines []string
	for i, step := range one.steps {
		if lines = append(lines, step.Text); len(one.steps) > 1 {
			lines[i] = fmt.Sprintf("%d. %s", i+1, lines[i])
		}
	}
	one.Sentence, one.Advice = shell.Text(sentence), strings.Join(lines, "\n")
	return one
}

// write returns the text of an argument.
func (w renderer) write(value any) string {
	var parts []string
	switch v := value.(type) {
	case *member:
		if w.byName && v.name != "" {
			return v.handle
		}
		return v.address.endpoint
	case through:
		return v.address.endpoint
	case *probe:
		return v.endpoint
	case peerPort:
		if w.byName && v.name != "" {
			return "the peer port of " + v.handle
		}
		return v.recordedURLs()
	case []*member:
		for _, m := range v {
			parts = append(parts, w.write(m))
		}
		return enumerate(parts)
	case groups: // "A (x and y), B (z)"
		for _, key := range slices.Sorted(maps.Keys(v)) {
			var places []string
			for _, m := range v[key] {
				places = append(places, w.write(m))
			}
			parts = append(parts, key+" ("+strings.Join(places, " and ")+")")
		}
		return strings.Join(parts, ", ")
	case phrase:
		for _, part := range v {
			parts = append(parts, w.write(part))
		}
		return strings.Join(parts, "")
	case size:
		return shell.Size(int64(v))
	case maybe[int64]:
		if !v.known {
			return "an unknown number of"
		}
		return fmt.Sprint(v.value)
	case time.Duration:
		return formatDuration(v)
	case time.Time:
		return formatDate(v)
	}
	return fmt.Sprint(value)
}

// enumerate returns "a", "a and b", or "a, b and c".
func enumerate(words []string) string { return english.WordSeries(words, "and") }

// namesOf enumerates the names of members in alphabetical order.
func namesOf(members []*member) string {
	var names []string
	for _, m := range members {
		names = append(names, m.ownName())
	}
	slices.Sort(names)
	return enumerate(names)
}

func formatDate(t time.Time) string { return t.UTC().Format("2 January 2006 at 15:04 UTC") }

func formatDuration(d time.Duration) string {
	switch {
	case d >= 48*time.Hour:
		return fmt.Sprintf("%d days", d/(24*time.Hour))
	case d >= time.Hour:
		return fmt.Sprintf("%.1f hours", d.Hours())
	case d >= 2*time.Minute:
		return fmt.Sprintf("%d minutes", d/time.Minute)
	case d >= 10*time.Second:
		return fmt.Sprintf("%d seconds", d/time.Second)
	case d >= 10*time.Millisecond:
		return d.Round(time.Millisecond).String()
	}
	return d.Round(time.Microsecond).String()
}

// formatAge is formatDuration with a resolution of one second.
func formatAge(d time.Duration) string {
	switch {
	case d < 2*time.Second:
		return "1 second"
	case d < 10*time.Second:
		return fmt.Sprintf("%d seconds", d/time.Second)
	}
	return formatDuration(d)
}
