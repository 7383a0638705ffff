package cmdline

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/internal/lib/suggest"
)

// groupAnnotation marks a command that only contains subcommands.
const groupAnnotation = "holdfast-group"

// RejectUnknownCommands makes the commands below root that only contain subcommands fail if the next word is not one of
// these. By default, cobra prints help and reports success, so that scripts continue without the requested action. The
// same holds for the help command. Call RejectUnknownCommands after all commands were added to root.
func RejectUnknownCommands(root *cobra.Command) {
	root.InitDefaultCompletionCmd()
	root.InitDefaultHelpCmd()
	for _, c := range root.Commands() {
		if c.Name() == "help" {
			c.Run, c.RunE = nil, Action(help)
		}
		rejectUnknownCommands(c)
	}
}

// rejectUnknownCommands makes c, and each command below it, fail on an unknown
// subcommand if it has no action of its own. cobra would print the help and
// report success.
func rejectUnknownCommands(c *cobra.Command) {
	for _, below := range c.Commands() {
		rejectUnknownCommands(below)
	}
	if c.Runnable() || !c.HasSubCommands() {
		return
	}
	if c.Annotations == nil {
		c.Annotations = map[string]string{}
	}
	c.Annotations[groupAnnotation] = "true"
	c.Args = cobra.ArbitraryArgs
	// Subcommands inherit these functions. The original ones must still apply to them.
	inherited, show := c.FlagErrorFunc(), c.UsageFunc()
	c.SetUsageFunc(func(cmd *cobra.Command) error {
		if cmd == c {
			return Usage(cmd)
		}
		return show(cmd)
	})
	c.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if words := cmd.Flags().Args(); cmd == c && len(words) > 0 { // the flag belongs to the intended subcommand
			return Action(func(*cobra.Command, []string) error { return unknownCommandError(c, words[0]) })(cmd, words)
		}
		return inherited(cmd, err)
	})
	c.RunE = Action(func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return cmd.Help()
		}
		return unknownCommandError(cmd, args[0])
	})
}

// help prints the help of the command that args name.
func help(cmd *cobra.Command, args []string) error {
	c, rest, err := cmd.Root().Find(args)
	switch {
	case err != nil:
		return unknownCommandError(cmd.Root(), args[0])
	case len(rest) > 0 && c.Annotations[groupAnnotation] != "":
		return unknownCommandError(c, rest[0])
	}
	c.InitDefaultHelpFlag()
	c.InitDefaultVersionFlag()
	return c.Help()
}

// unknownCommandError returns the error for a word that is not a subcommand of c.
func unknownCommandError(c *cobra.Command, word string) error {
	return &Error{
		Code: ExitFailed,
		Err:  fmt.Errorf("%q has no command %q%s", c.CommandPath(), word, DidYouMean(c, word)),
		Hint: fmt.Sprintf("\"%s --help\" lists the commands.", c.CommandPath()),
	}
}

// suggestFlag names the flag of cmd that is most similar to the unknown one in err. The result is a
// sentence that can precede others.
func suggestFlag(cmd *cobra.Command, err error) string {
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return ""
	}
	word := unknown.GetSpecifiedName()
	if letters := unknown.GetSpecifiedShortnames(); len(letters) > 1 { // a long name after a single dash
		word, _, _ = strings.Cut(letters, "=")
	}
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	near := suggest.Nearest(word, names)
	if near == "" || len(word) == 1 {
		return ""
	}
	return "Did you mean --" + near + "? "
}
