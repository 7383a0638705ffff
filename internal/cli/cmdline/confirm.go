package cmdline

import (
	"bufio"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/internal/cli/terminal"
)

// AddYesFlag adds the flag --yes to a command that may ask for confirmation.
func AddYesFlag(cmd *cobra.Command) {
	cmd.Flags().Bool("yes", false, "skip the confirmation of steps that cannot be undone; it is only asked for at a terminal")
}

// Confirm asks for confirmation before an action that cannot be undone. It only asks a user at a
// terminal. Scripts continue without a question, and so do all commands under the names of etcd's
// tools. The command must have the flag of AddYesFlag.
func Confirm(cmd *cobra.Command, question string) error {
	if yes, err := cmd.Flags().GetBool("yes"); err != nil || yes || !terminal.IsInteractive(cmd) {
		return err
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "%s [y/N] ", question)
	answer, _ := bufio.NewReader(cmd.InOrStdin()).ReadString('\n')
	switch strings.ToLower(strings.TrimSpace(answer)) {
	case "y", "yes":
		return nil
	}
	return &Error{Code: ExitFailed, Err: errors.New("nothing was done"), Hint: "With --yes the command does not ask."}
}
