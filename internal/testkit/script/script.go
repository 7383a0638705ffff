// Package script runs tests that are written as inputs with their expected outputs.
//
// A script is a file testdata/*.txt with blocks, which empty lines separate. A block has commands, one in each line,
// then "----", and then what they print. A line that begins with # is a comment. With -rewrite, the tests write the
// outputs into the files. Read the difference before you commit it.
package script

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
)

var rewrite = flag.Bool("rewrite", false, "write what the scripts print into their files")

// Command is one line of a script: a verb, and arguments of the forms word and key=value.
type Command struct {
	Verb string
	Args []string

	t *testing.T
}

// Has reports whether word is an argument.
func (c Command) Has(word string) bool { return slices.Contains(c.Args, word) }

// Int returns the value of the argument key=value, or 0 if there is none.
func (c Command) Int(key string) int {
	for _, arg := range c.Args {
		if value, ok := strings.CutPrefix(arg, key+"="); ok {
			n, err := strconv.Atoi(value)
			if err != nil {
				c.t.Fatalf("%s: %v", c.Verb, err)
			}
			return n
		}
	}
	return 0
}

// Subject is what a script drives.
type Subject interface {
	// Do executes a command. It fails the test if it does not know the verb.
	Do(Command)
	// Output returns the lines to print for the commands since its last call. None may be empty.
	Output() []string
}

// Run runs each script in virtual time, with a new subject.
func Run(t *testing.T, begin func(*testing.T) Subject) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scripts: %v", err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runFile(t, file, begin(t)) })
		})
	}
}

func runFile(t *testing.T, file string, subject Subject) {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var blocks []string
	for block := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n\n") {
		input, _, _ := strings.Cut(block, "\n----")
		for line := range strings.Lines(input) {
			if words := strings.Fields(line); len(words) > 0 && !strings.HasPrefix(line, "#") {
				subject.Do(Command{words[0], words[1:], t})
			}
		}
		got := strings.Join(append([]string{input, "----"}, subject.Output()...), "\n")
		if got != block && !*rewrite {
			t.Fatalf("got:\n%s\n\nwant:\n%s", got, block)
		}
		blocks = append(blocks, got)
	}
	if *rewrite {
		if err := os.WriteFile(file, fmt.Appendln(nil, strings.Join(blocks, "\n\n")), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}
