package client

import (
	"fmt"
	"os"

	"github.com/mattn/go-isatty"
	"github.com/spf13/cobra"
)

// printIfInteractive prints what a command is waiting for, so that a user at a terminal does not think that it hangs.
func printIfInteractive(cmd *cobra.Command, format string, args ...any) {
	if isInteractive(cmd) {
		fmt.Fprintf(cmd.ErrOrStderr(), format+"\n", args...)
	}
}

// isInteractive reports whether a user runs the command at a terminal, and not under the name of one of etcd's tools.
func isInteractive(cmd *cobra.Command) bool {
	return isHoldfast(cmd) && isTerminal(cmd.InOrStdin()) && isTerminal(cmd.ErrOrStderr())
}

// isTerminal reports whether a stream is a terminal.
func isTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && isatty.IsTerminal(f.Fd())
}
