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
var offlineCommands = []string{"import", "inspect", "doctor", "restore", "recover", "key new", "archive verify",
	"snapshot export", "serve"}

// advise turns one line of advice into a Step. fill replaces the placeholders in a text. Commands in double quotes are made ready
// to be pasted into a shell, and those that talk to the cluster get the connection flags. The first of them is the Step's
// Command.
func (r *findingList) advise(advice string, fill func(string) string) Step {
	var b strings.Builder
	var firstCommand string
	for {
		span := quotedCommand.FindStringIndex(advice)
		if span == nil {
			b.WriteString(fill(advice))
			return Step{shell.Text(b.String()), shell.Text(firstCommand)}
		}
		b.WriteString(fill(advice[:span[0]]))
		words := strings.Fields(advice[span[0]+1 : span[1]-1])
		for i := range words {
			words[i] = fill(words[i])
		}
		line := shell.Command(words...)
		offline := slices.ContainsFunc(offlineCommands, func(name string) bool { return strings.HasPrefix(line+" ", "holdfast "+name+" ") })
		if words[0] == "holdfast" && !offline && !slices.Contains(words, "--help") {
			line = shell.ToCluster(r.connectionFlags, words[1:]...)
		}
		firstCommand = cmp.Or(firstCommand, line)
		b.WriteString(`"` + line + `"`)
		advice = advice[span[1]:]
	}
}
