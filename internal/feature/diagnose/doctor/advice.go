package doctor

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"holdfast/internal/lib/shell"
)

// quotedCommand matches the commands in an advice, which are in quotes. They are printed ready to be typed: replaced
// placeholders are quoted for the shell, and client commands get the flags with which the doctor has reached the
// cluster.
var quotedCommand = regexp.MustCompile(`"(holdfast|chmod|chown) [^"]+"`)

// offlineCommands lists the commands of holdfast that do not talk to a cluster.
var offlineCommands = []string{"import", "inspect", "doctor", "restore", "key new", "archive verify"}

// advise returns a step of an advice with its placeholders replaced and its commands ready to be typed.
func (r *findingList) advise(advice string, fill func(string) string) Step {
	var b strings.Builder
	var first string
	for {
		at := quotedCommand.FindStringIndex(advice)
		if at == nil {
			b.WriteString(fill(advice))
			return Step{shell.Text(b.String()), shell.Text(first)}
		}
		b.WriteString(fill(advice[:at[0]]))
		words := strings.Fields(advice[at[0]+1 : at[1]-1])
		for i := range words {
			words[i] = fill(words[i])
		}
		line := shell.Command(words...)
		offline := slices.ContainsFunc(offlineCommands, func(name string) bool { return strings.HasPrefix(line+" ", "holdfast "+name+" ") })
		if words[0] == "holdfast" && !offline && !slices.Contains(words, "--help") {
			line = shell.ToCluster(r.connectionFlags, words[1:]...)
		}
		first = cmp.Or(first, line)
		b.WriteString(`"` + line + `"`)
		advice = advice[at[1]:]
	}
}
