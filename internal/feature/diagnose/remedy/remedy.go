// Package remedy has advice that can lose data, lock somebody out or lower availability. The core states facts. The
// doctor, the record, the daemon and the commands attach remedies to them.
//
// Invariants:
//
//	E1  A remedy has one text, which says its cost before its command.
//	E2  A remedy is not offered if a part of its precondition is known to be false.
//	E3  An unknown fact satisfies nothing. The text then begins with "Only if", and names what the operator must check.
//
// Use:
//
//	text, holds := remedy.Restore.For(shape)
package remedy

import (
	"strings"

	"github.com/dustin/go-humanize/english"

	"holdfast/internal/lib/invariant"
)

// A Fact is true, false or unknown.
type Fact int

// The values of a Fact.
const (
	No Fact = iota - 1
	Unknown
	Yes
)

// Known returns Yes or No.
func Known(fact bool) Fact {
	if fact {
		return Yes
	}
	return No
}

func (f Fact) not() Fact { return -f }

// Shape is what the caller knows about the cluster of the member in question. The zero value knows nothing.
type Shape struct {
	Alone     Fact // the cluster has no other member
	Quorum    Fact // the cluster has a leader that confirms reads
	PeerList  Fact // the members run with --peers
	Installed Fact // this machine has a member, which may be stopped

	OnlySecret Fact // each member has a secret, and trusts no other CA for clients
}

// A need is a part of a precondition.
type need struct {
	clause string           // follows "Only if"
	fact   func(Shape) Fact // nil if only the operator can know
}

// A Remedy is a dangerous action. Commands in its texts are in double quotes. The caller replaces the names in braces.
type Remedy struct {
	Name  string
	needs []need
	goal  string // an imperative in lower case, without the full stop
	cost  string
	steps string
	// listed and unlisted are the last steps with and without --peers. They begin in lower case, and may be empty.
	listed, unlisted string

	Block string // the section of the manual that has the steps as a block to paste, if there is one
}

// Summary returns the goal and the cost. They are the same in every text of the remedy, but for the first letter's case.
func (r *Remedy) Summary() string { return r.goal + ". " + r.cost }

// For returns the text for a shape, and whether the precondition holds. With No, the text is empty.
func (r *Remedy) For(s Shape) (text string, holds Fact) {
	var unknown []string
	for _, n := range r.needs {
		switch {
		case n.fact == nil || n.fact(s) == Unknown:
			unknown = append(unknown, n.clause)
		case n.fact(s) == No:
			return "", No
		}
	}
	text = r.Summary() + " " + r.steps + r.lastSteps(s.PeerList)
	if r.Block != "" {
		text += " See " + InManual(r.Block) + "."
	}
	if unknown == nil {
		return capitalize(text), Yes
	}
	return "Only if " + english.OxfordWordSeries(unknown, "and") + ", " + text, Unknown
}

// lastSteps returns the steps that depend on --peers, after a space. Only a caller that cannot know gets both kinds.
func (r *Remedy) lastSteps(peerList Fact) (text string) {
	add := func(applies Fact, condition, steps string) {
		switch {
		case steps == "" || applies == No:
		case applies == Yes:
			text += " " + capitalize(steps)
		default:
			text += " " + condition + ", " + steps
		}
	}
	add(peerList, "With --peers", r.listed)
	add(peerList.not(), "Without --peers", r.unlisted)
	return text
}

func capitalize(text string) string { return strings.ToUpper(text[:1]) + text[1:] }

// Text is For without the verdict. pairs has names in braces, each followed by its replacement.
func (r *Remedy) Text(s Shape, pairs ...string) string {
	text, _ := r.For(s)
	return strings.NewReplacer(pairs...).Replace(text)
}

// Named returns a remedy of the table.
func Named(name string) *Remedy {
	for _, r := range All {
		if r.Name == name {
			return r
		}
	}
	invariant.Check(false, "there is no remedy %s", name)
	return nil
}

// InManual names a section of the manual in a sentence. The section is relative to the folder docs.
func InManual(section string) string { return section + " in the manual" }
