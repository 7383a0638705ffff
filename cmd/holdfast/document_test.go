package main

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

var rewrite = flag.Bool("rewrite", false, "write docs/commands.md again")

const rewriteCommand = "go test ./cmd/holdfast -run TestDocumentIsCurrent -rewrite"

// printed returns what the program prints for the given arguments.
func printed(t *testing.T, args ...string) string {
	t.Helper()
	var out strings.Builder
	root := rootCommand()
	root.SetOut(&out)
	root.SetArgs(args)
	if err := root.Execute(); err != nil || out.Len() == 0 {
		t.Fatalf("%v prints %q: %v", args, out.String(), err)
	}
	return strings.TrimSpace(out.String())
}

// document returns docs/commands.md: a table of the commands, and the help of each.
func document(t *testing.T) string {
	var table, sections strings.Builder
	var describe func(c *cobra.Command)
	describe = func(c *cobra.Command) {
		path := strings.Fields(c.CommandPath())[1:]
		if len(path) == 1 {
			fmt.Fprintf(&table, "| [%s](#%[1]s) | %s |\n", c.Name(), strings.ReplaceAll(c.Short, "<", "&lt;"))
		}
		fmt.Fprintf(&sections, "\n#%s %s\n\n", strings.Repeat("#", len(path)), strings.Join(path, " "))
		if c.Name() == "serve" {
			sections.WriteString("[Configuration](configuration.md) describes its flags.\n")
			return
		}
		help, _, _ := strings.Cut(printed(t, append(path, "--help")...), "\n\n\"holdfast options\"")
		fmt.Fprintf(&sections, "```text\n%s\n```\n", help)
		for _, sub := range c.Commands() {
			if sub.IsAvailableCommand() {
				describe(sub)
			}
		}
	}
	for _, c := range rootCommand().Commands() {
		if c.IsAvailableCommand() && c.Name() != "options" {
			describe(c)
		}
	}
	return "<!--\nThis page is made from the help of the commands. Edit that, then run:\n" + rewriteCommand + "\n-->\n\n" +
		"# Commands\n\n| command | use |\n|---|---|\n" + table.String() +
		"\n## Flags of every client command\n\n```text\n" + printed(t, "options") + "\n```\n" + sections.String()
}

// TestDocumentIsCurrent checks that docs/commands.md has the help of every command.
func TestDocumentIsCurrent(t *testing.T) {
	const path = "../../docs/commands.md"
	want := document(t)
	if *rewrite {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		t.Errorf("%s is not what the help says (%v); run %s", path, err, rewriteCommand)
	}
}
