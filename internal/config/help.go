package config

import (
	"fmt"
	"io"
	"strings"

	"holdfast/internal/lib/shell"
)

// helpWidth is the maximal length of a line in the help, in bytes.
const helpWidth = 100

// examples begin the help of the program holdfast.
const examples = `Examples:

  holdfast serve
    One member, for this machine only.

  holdfast serve --peers=10.0.0.1,10.0.0.2,10.0.0.3 --secret-file=secret
    A member of a cluster with TLS. Run the same command on each of the three machines.

`

// essentials are the settings that most people need. They begin the help and docs/configuration.md.
var essentials = []struct{ name, use string }{
	{"peers", "the addresses of all members, the same on every machine"},
	{"secret-file", "the cluster's secret, from which the members issue TLS certificates"},
	{"data-dir", "where the data is"},
	{"auto-compaction-retention", "how much history is kept; without it, as much as the disk holds"},
	{"initial-cluster-state", "set to existing later on, so that empty members form no new cluster"},
	{"listen-metrics-urls", "where this member serves metrics and health checks"},
	{"archive", "a directory or bucket that gets every change, for restores to a time"},
	{"encryption-key", "the master key for encryption at rest; give it at the first start"},
	{"listen-client-urls", "where this member listens for clients; --peers changes the default"},
	{"advertise-client-urls", "the address that other machines use; --peers changes the default"},
	{"follow", "a running etcd to copy, and to take over from"},
	{"config-file", "a YAML file with all settings, instead of flags and variables"},
}

// Help writes the help text of the server: how to start it, and every setting by section, with the
// defaults for the program's name. It returns the first error of w.
func Help(w io.Writer, program string) error {
	var b strings.Builder
	serve := program + " [serve] [flags]"
	if program == etcdProgram {
		serve = program + " [flags]"
	}
	fmt.Fprintf(&b, "Usage:\n\n  %s\n    Start a member.\n\n  %s --version\n    Print the version and exit.\n\n", serve, program)
	if program != etcdProgram {
		b.WriteString(examples + "The settings that most people need; all settings follow below:\n\n")
		for _, s := range essentials {
			fmt.Fprintf(&b, "  --%-26s %s\n", s.name, s.use)
		}
		b.WriteString("\n")
	}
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
