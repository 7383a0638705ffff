package doctor

import (
	"cmp"
	"slices"
	"strings"

	"holdfast/internal/feature/diagnose/remedy"
	"holdfast/internal/lib/lazy"
	"holdfast/internal/lib/shell"
)

// quotedCommand matches the commands in an advice, which are in quotes. They are printed ready to be typed: replaced
// placeholders are quoted for the shell, and client commands get the flags with which the doctor has reached the
// cluster.
var quotedCommand = lazy.Regexp(`"holdfast [^"]+"`)

// offlineCommands lists the commands of holdfast that do not talk to a cluster.
var offlineCommands = []string{"import", "inspect", "doctor", "restore", "recover", "key new", "archive verify",
	"snapshot export", "snapshot restore", "serve"}

// readingCommands lists the commands in advice that change nothing.
var readingCommands = []string{"status", "doctor", "events", "du", "top", "archive", "follow status", "secret status"}

func isOneOf(commands []string, line string) bool {
	return slices.ContainsFunc(commands, func(name string) bool { return strings.HasPrefix(line+" ", "holdfast "+name+" ") })
}

// onlyTheManual is the advice of a condition whose cause is not known, or whose cure depends on the cluster.
const onlyTheManual = ""

// remedyMark stands for a remedy. A step has at most one, and is left out with it.
var remedyMark = lazy.Regexp(`\{remedy:([a-z-]+)\}`)

// shape returns what the preconditions of remedies read.
func (f *facts) shape() remedy.Shape {
	s := remedy.Shape{Installed: f.installed, PeerList: f.peerList}
	if len(f.members) > 0 {
		s.Alone, s.Quorum = remedy.Known(len(f.members) == 1), remedy.Known(f.hasQuorum())
	}
	if f.overview != nil {
		s.PeerList = remedy.Known(f.overview.PeerList)
	}
	return s
}

// renderer returns the one for these facts. A cluster's only member needs no name.
func (f *facts) renderer() renderer {
	return renderer{shape: f.shape(), connectionFlags: f.connectionFlags, byName: f.forConsole,
		addNames: !f.forConsole && len(f.members) > 1}
}

// stepsOf turns the lines of an advice for the condition with an id into steps. next is their first command that may
// be run without reading them: one that changes nothing, or a remedy whose precondition holds (Y6).
func (w renderer) stepsOf(id, advice string, fill func(string) string) (steps []Step, next string) {
	shape := w.shape
	if id == "foreign-peer" { // the quorum is that of one side, and the operator may keep the other
		shape.Quorum = remedy.Unknown
	}
	for line := range strings.SplitSeq(advice, "\n") {
		holds := remedy.Unknown
		if mark := remedyMark().FindStringSubmatch(line); mark != nil {
			var text string
			text, holds = remedy.Named(mark[1]).For(shape)
			line = strings.Replace(line, mark[0], text, 1)
		}
		if line == "" || holds == remedy.No {
			continue
		}
		step := w.advise(line, fill)
		if holds == remedy.Yes || isOneOf(readingCommands, step.Command) {
			next = cmp.Or(next, step.Command)
		}
		steps = append(steps, step)
	}
	if steps == nil {
		steps = []Step{{Text: "See " + remedy.InManual(Section(id)) + "."}}
	}
	return steps, next
}

// advise turns one line of advice into a Step. fill replaces the placeholders in a text. Commands in double quotes are made ready
// to be pasted into a shell, and those that talk to the cluster get the connection flags. The first of them is the Step's
// Command.
func (w renderer) advise(advice string, fill func(string) string) Step {
	var b strings.Builder
	var firstCommand string
	for {
		span := quotedCommand().FindStringIndex(advice)
		if span == nil {
			b.WriteString(fill(advice))
			return Step{Text: shell.Text(b.String()), Command: shell.Text(firstCommand)}
		}
		b.WriteString(fill(advice[:span[0]]))
		words := strings.Fields(advice[span[0]+1 : span[1]-1])
		for i := range words {
			words[i] = fill(words[i])
		}
		// A remedy leaves it to its caller whether the command names a member, and through which endpoint it goes.
		words = slices.DeleteFunc(words, func(word string) bool { return word == "" || word == "--endpoints=" })
		line := shell.Command(words...)
		if !isOneOf(offlineCommands, line) && !slices.Contains(words, "--help") {
			line = shell.ToCluster(w.connectionFlags, words[1:]...)
		}
		firstCommand = cmp.Or(firstCommand, line)
		b.WriteString(`"` + line + `"`)
		advice = advice[span[1]:]
	}
}
