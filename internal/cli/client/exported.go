package client

import (
	"github.com/spf13/cobra"
)

// Functions for the commands of other packages.

// Action returns the RunE of a command that calls do. It prints an error once, without the usage text.
func Action(do func(cmd *cobra.Command, args []string) error) func(*cobra.Command, []string) error {
	return action(do)
}

// PathAction is like Action, for a command whose arguments are paths.
func PathAction(do func(cmd *cobra.Command, args []string) error) func(*cobra.Command, []string) error {
	return action(func(cmd *cobra.Command, args []string) (err error) {
		for i := range args {
			if args[i], err = NormalizePath(cmd, args[i]); err != nil {
				return err
			}
		}
		return do(cmd, args)
	})
}

// BadArguments returns the error for unsuitable arguments, with etcdctl's exit code.
func BadArguments(format string, args ...any) error { return badArguments(format, args...) }
