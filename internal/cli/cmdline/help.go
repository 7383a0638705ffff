package cmdline

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/internal/cli/terminal"
)

// Usage prints the usage text of a command. Unlike cobra's own, it separates the command's flags
// from those of all client commands. It lists the latter only under the name etcdctl, as that tool does.
func Usage(cmd *cobra.Command) error {
	var b strings.Builder
	b.WriteString("Usage:\n")
	if cmd.Runnable() && cmd.Annotations[groupAnnotation] == "" {
		fmt.Fprintf(&b, "  %s\n", cmd.UseLine())
	}
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(&b, "  %s [command]\n", cmd.CommandPath())
		for _, g := range commandGroups {
			listCommands(&b, cmd, g.title)
		}
		listCommands(&b, cmd, "")
	}
	if cmd.HasExample() {
		fmt.Fprintf(&b, "\nExamples:\n%s\n", cmd.Example)
	}
	own := pflag.NewFlagSet("own", pflag.ContinueOnError)
	client := pflag.NewFlagSet("client", pflag.ContinueOnError)
	sortFlag := func(f *pflag.Flag) {
		if f.Annotations[ClientAnnotation] != nil {
			client.AddFlag(f)
		} else {
			own.AddFlag(f)
		}
	}
	cmd.LocalFlags().VisitAll(sortFlag)
	cmd.InheritedFlags().VisitAll(sortFlag)
	if own.HasAvailableFlags() {
		fmt.Fprintf(&b, "\nFlags:\n%s", own.FlagUsages())
	}
	switch {
	case !client.HasAvailableFlags():
	case terminal.IsHoldfast(cmd):
		b.WriteString("\n\"holdfast options\" lists the flags of every client command, such as --endpoints, --user and --write-out.\n")
	default:
		fmt.Fprintf(&b, "\nFlags of every client command (also as HOLDFASTCTL_<NAME> or ETCDCTL_<NAME> in the environment):\n%s", client.FlagUsages())
	}
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(&b, "\nUse \"%s [command] --help\" for more about a command.\n", cmd.CommandPath())
	}
	_, err := fmt.Fprint(cmd.OutOrStderr(), b.String())
	return err
}

// listCommands lists the subcommands of cmd in the group with a title, if there are any.
func listCommands(b *strings.Builder, cmd *cobra.Command, title string) {
	listed := slices.DeleteFunc(slices.Clone(cmd.Commands()), func(sub *cobra.Command) bool {
		group, _ := groupOf(sub)
		return group != title || !sub.IsAvailableCommand() && sub.Name() != "help"
	})
	position := func(sub *cobra.Command) int { _, i := groupOf(sub); return i }
	slices.SortStableFunc(listed, func(a, b *cobra.Command) int { return position(a) - position(b) })
	if len(listed) > 0 {
		fmt.Fprintf(b, "\n%s\n", cmp.Or(title, "Commands:"))
	}
	for _, sub := range listed {
		fmt.Fprintf(b, "  %-*s %s\n", sub.NamePadding(), sub.Name(), sub.Short)
	}
}

// ClientAnnotation marks the flags of all client commands, which the help lists separately from the command's own.
const ClientAnnotation = "holdfast-client"

// CompleteWith registers the values of a flag for shell completion. The flag must exist.
func CompleteWith(c *cobra.Command, flag string, values ...string) {
	fixed := cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp)
	if err := c.RegisterFlagCompletionFunc(flag, fixed); err != nil {
		panic(err) // only for a flag that does not exist or is registered twice
	}
}

// LocalAnnotation marks a command that needs no cluster, and therefore none of the client's flags.
const LocalAnnotation = "holdfast-local"

// NeedsCluster reports whether a command connects to a cluster.
func NeedsCluster(c *cobra.Command) bool {
	return c.Annotations[LocalAnnotation] == ""
}
