package config

import (
	"fmt"
	"io"
	"strings"

	"holdfast/internal/lib/shell"
)

// helpWidth is the maximal length of a line in the help, in bytes.
const helpWidth = 100

// Help writes the help text of the server: how to start it, and every setting by section, with the
// defaults for the program's name. It returns the first error of w.
func Help(w io.Writer, program string) error {
	var b strings.Builder
	serve := program + " [serve] [flags]"
	if program == etcdProgram {
		serve = program + " [flags]"
	}
	fmt.Fprintf(&b, "Usage:\n\n  %s\n    Start a member.\n\n  %s --version\n    Print the version and exit.\n\n", serve, program)
	b.WriteString(shell.Wrap("", strings.Fields("A flag may be written --name value or --name=value. A setting comes from its flag, else from the "+
		"environment variable HOLDFAST_NAME (dashes become underscores), else from ETCD_NAME, else it has its default. "+
		"With --config-file every setting comes from that file."), helpWidth))
	for _, section := range Sections() {
		fmt.Fprintf(&b, "\n%s:\n", section)
		for _, s := range Flags() {
			if s.Section != section {
				continue
			}
			flag := "  --" + s.Name + s.placeholder(program)
			if len(flag) > helpWidth { // put the default into a line of its own
				flag = "  --" + s.Name + "\n   " + s.placeholder(program)
			}
			b.WriteString(flag + "\n")
			b.WriteString(shell.Wrap("    ", strings.Fields(s.Description()), helpWidth))
		}
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// placeholder returns the quoted default that follows a flag in the help, or "" for a bool that is off by default.
func (s Setting) placeholder(program string) string {
	if s.Kind == Bool && s.DefaultFor(program) == "false" {
		return ""
	}
	return " '" + s.DefaultFor(program) + "'"
}
