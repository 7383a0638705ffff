package lint

import (
	"regexp"
	"strings"
)

// machinePaths finds paths and names from a developer's machine. They are concatenated, so that
// this file does not contain them.
var machinePaths = regexp.MustCompile(strings.Join([]string{
	"(^|[^\\w.])/wo" + "rk(/|\\b)",
	"(^|[^\\w.])/ro" + "ot/",
	"bash" + "_jobs",
	"(^|[^\\w/])shar" + "ed/",
	"etcd-v" + "3\\.md",
	"proxy\\.gol" + "ang\\.org",
	"sum\\.gol" + "ang\\.org",
	"GO" + "PROXY",
}, "|"))

var noMachinePaths = Rule{
	Name:   "no-machine-paths",
	Reason: "The repository stands alone: what it says must be true on any machine.",
	Check:  func(t Tree) []Finding { return t.matches(machinePaths, "it names %s") },
}

// matches returns every line that contains the pattern.
func (t Tree) matches(pattern *regexp.Regexp, what string) (found []Finding) {
	for _, f := range t.files {
		f.eachLine(func(n int, line string) {
			if hit := pattern.FindString(line); hit != "" {
				found = append(found, Finding{f.Path, n, strings.Replace(what, "%s", strings.TrimSpace(hit), 1)})
			}
		})
	}
	return found
}
