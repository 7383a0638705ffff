package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// A command that is built alone has the same subcommands, flags and help as among all others.
func TestShortCommandsAreComplete(t *testing.T) {
	var describe func(c *cobra.Command) string
	describe = func(c *cobra.Command) string {
		text := strings.Join(append(c.Aliases, c.Long, c.UsageString(), c.InheritedFlags().FlagUsages()), "\n")
		for _, below := range c.Commands() {
			text += describe(below)
		}
		return text
	}
	all, short := rootCommand(), 0
	for _, want := range all.Commands() {
		root := rootFor(want.Name())
		if len(root.Commands()) == len(all.Commands()) {
			continue
		}
		short++
		if got, _, err := root.Find([]string{want.Name()}); err != nil || describe(got) != describe(want) {
			t.Errorf("%s differs when it is built alone (%v)", want.Name(), err)
		}
	}
	if short == 0 {
		t.Error("no command is built alone")
	}
}
