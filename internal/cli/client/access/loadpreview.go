package access

import (
	"bufio"
	"cmp"
	"fmt"
	"strings"

	"holdfast/internal/cli/output"
	"holdfast/internal/cli/plans"
	"holdfast/internal/cli/terminal"
	"holdfast/internal/feature/accessfile"
)

// preview shows the changes, what each user gains and loses, and the command that makes exactly these changes.
func (l *loading) preview(p *reviewed) error {
	result, advice := p.result(), ""
	if name := p.name(); name != plans.None {
		flags := []string{"--if-plan=" + name}
		if l.prune {
			flags = append([]string{"--delete"}, flags...)
		}
		advice = plans.Offer(result, plans.Line(l.to, plans.Words([]string{"auth", "load"}, []string{l.path}, flags...)))
	}
	return l.report(p, result, "A load would create %s, change %d and delete %d.\n", advice)
}

// printResult shows what a load has changed, so that the log of a pipeline has it.
func (l *loading) printResult(p *reviewed) error {
	result, advice := p.result(), ""
	if len(p.NewUsers()) > 0 {
		result["rotate"] = l.rotateLine(p)
		advice = fmt.Sprintf("The new users have no credentials. To give them passwords, or with --certificate "+
			"certificates:\n%s\n", result["rotate"])
	}
	return l.report(p, result, "Created %s, changed %d and deleted %d.\n", advice)
}

func (l *loading) rotateLine(p *reviewed) string {
	return plans.Line(l.to, plans.Words([]string{"auth", "rotate"}, p.NewUsers(), "--out=logins"))
}

func (p *reviewed) result() output.Object {
	return output.Object{
		"plan": p.name(), "changes": p.Changes, "access": p.Access, "notes": p.Notes,
		"created": p.count("create"), "changed": p.count("change"), "deleted": p.count("delete"),
		"newUsers":  append([]string{}, p.NewUsers()...),
		"keptUsers": append([]string{}, p.KeptUsers...), "keptRoles": append([]string{}, p.KeptRoles...),
	}
}

func (p *reviewed) count(verb string) (n int) {
	for _, c := range p.Changes {
		if c.Verb == verb {
			n++
		}
	}
	return n
}

// report prints a review. summary is the format of its three numbers.
func (l *loading) report(p *reviewed, result output.Object, summary, advice string) error {
	if output.WantsJSON(l.cmd) {
		return output.ResultIfJSON(l.cmd, result)
	}
	out := bufio.NewWriter(l.cmd.OutOrStdout()) // a role of many users makes a line for each user and permission
	w := &terminal.Writer{Out: out}
	each := func(lead string, lines []string) {
		for _, line := range lines {
			w.Printf("%s%s\n", lead, line)
		}
	}
	for _, c := range p.Changes {
		w.Printf("%s %s %s\n", c.Verb, c.Kind, accessfile.Quote(c.Name))
		each("  - ", c.Removed)
		each("  + ", c.Added)
	}
	for _, a := range p.Access {
		each(accessfile.Quote(a.User)+" gains ", a.Gains)
		each(accessfile.Quote(a.User)+" loses ", a.Loses)
	}
	each("", p.Notes)
	printKept(w, "Users", p.KeptUsers)
	printKept(w, "Roles", p.KeptRoles)
	if !p.enabled {
		w.Printf("Authentication is off, so no permission has an effect before \"auth enable\".\n")
	}
	created := fmt.Sprintf("%d entries", p.count("create"))
	if p.count("create") == 1 {
		created = "1 entry"
	}
	w.Printf(summary, created, p.count("change"), p.count("delete"))
	w.Printf("%s", advice)
	return cmp.Or(w.Err, out.Flush())
}

// maxKeptNames is how many of the entries that stay are named.
const maxKeptNames = 10

func printKept(w *terminal.Writer, what string, names []string) {
	var shown []string
	for _, name := range names[:min(len(names), maxKeptNames)] {
		shown = append(shown, accessfile.Quote(name))
	}
	if more := len(names) - len(shown); more > 0 {
		shown = append(shown, fmt.Sprintf("and %d more", more))
	}
	if len(shown) > 0 {
		w.Printf("%s that are not in the file and stay: %s.\n", what, strings.Join(shown, ", "))
	}
}
