// Package cmdline has what all commands share: exit codes and errors, help and manual pages, and the checks of what a
// user has typed. It knows no cluster.
package cmdline

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/internal/cli/terminal"
)

// The exit codes, which are those of etcdctl. With code 128, nothing was sent.
const (
	ExitFailed       = 1   // the cluster refused, or did not answer in time; also an unknown flag
	ExitNoConnection = 2   // the client could not be created, because of a wrong password or without an endpoint
	ExitBadInput     = 3   // the standard input is not a valid transaction
	ExitBadFeature   = 4   // the value of a flag is unknown
	ExitInterrupted  = 5   // a snapshot was not saved, or the server ended a watch
	ExitNotNow       = 75  // only in our own commands: nothing was changed, and a later attempt may succeed
	ExitBadArguments = 128 // the arguments do not fit the command
)

// Error is an error with an exit code. When a command returns it, its text has already been printed.
type Error struct {
	Code    int
	Err     error
	Hint    string // advice for the user in a sentence; may be empty
	printed bool   // err has already been printed
}

func (f *Error) Error() string { return f.Err.Error() }
func (f *Error) Unwrap() error { return f.Err }

// WithExitCode adds an exit code to err. It returns nil for nil.
func WithExitCode(code int, err error) error {
	if err == nil {
		return nil
	}
	return &Error{Code: code, Err: err}
}

// BadArguments returns the error for unsuitable arguments, with etcdctl's exit code.
func BadArguments(format string, args ...any) error {
	return WithExitCode(ExitBadArguments, fmt.Errorf(format, args...))
}

// ExitCode returns the exit code for a command that returned err: 0 for nil, and 1 for an error
// that is not from a client command.
func ExitCode(err error) int {
	if err == nil {
		return 0
	}
	if f, ok := errors.AsType[*Error](err); ok {
		return f.Code
	}
	return ExitFailed
}

// Action returns the RunE of a command that calls do. It prints an error once, without the usage
// text, which would not help after most errors.
func Action(do func(cmd *cobra.Command, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		cmd.SilenceUsage, cmd.SilenceErrors = true, true
		err := NormalizeFlags(cmd)
		if err == nil {
			err = do(cmd, args)
		}
		if err != nil {
			printError(cmd, err)
		}
		return err
	}
}

// printError prints an error, and the hint if there is one.
func printError(cmd *cobra.Command, err error) {
	stderr := cmd.ErrOrStderr()
	f, ok := errors.AsType[*Error](err)
	if ok && f.printed {
		return
	}
	screen := terminal.ScreenOf(cmd, stderr)
	text := err.Error()
	if screen.Terminal {
		text = withoutFunctionNames(text)
	}
	fmt.Fprintln(stderr, screen.Paint(terminal.Red, "Error:"), screen.Lines(text))
	if ok && f.Hint != "" {
		fmt.Fprintln(stderr, screen.Lines(f.Hint))
	}
}

// Warn prints a warning about a problem that does not stop the command.
func Warn(cmd *cobra.Command, format string, args ...any) {
	stderr := cmd.ErrOrStderr()
	screen := terminal.ScreenOf(cmd, stderr)
	fmt.Fprintln(stderr, screen.Paint(terminal.Yellow, "Warning:"), screen.Lines(fmt.Sprintf(format, args...)))
}

// BadFlag handles errors of cobra about the flags of cmd.
func BadFlag(cmd *cobra.Command, err error) error {
	cmd.SilenceUsage, cmd.SilenceErrors = true, true
	err = &Error{
		Code: ExitFailed,
		Err:  err,
		Hint: suggestFlag(cmd, err) + fmt.Sprintf("\"%s --help\" lists the flags.", cmd.CommandPath()),
	}
	printError(cmd, err)
	return err
}

// PathAction returns the RunE of a command whose arguments are paths. It
// removes line ends from them, calls do, and prints an error once.
func PathAction(do func(cmd *cobra.Command, args []string) error) func(*cobra.Command, []string) error {
	return NormalizedAction(NormalizePath, do)
}

// NormalizedAction is PathAction with another function for the arguments, such as NormalizePlace.
func NormalizedAction(
	normalize func(*cobra.Command, string) (string, error), do func(cmd *cobra.Command, args []string) error,
) func(*cobra.Command, []string) error {
	return Action(func(cmd *cobra.Command, args []string) (err error) {
		for i := range args {
			if args[i], err = normalize(cmd, args[i]); err != nil {
				return err
			}
		}
		return do(cmd, args)
	})
}

// Exit returns the error for a command that has already printed its result, with an exit code.
func Exit(code int, err error) error { return &Error{Code: code, Err: err, printed: true} }

// Args returns a check of the number of arguments that fails as an Action does, with this message. A %d in the
// message stands for the number that was given.
func Args(check cobra.PositionalArgs, message string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if check(cmd, args) == nil {
			return nil
		}
		err := BadArguments("%s", strings.ReplaceAll(message, "%d", fmt.Sprint(len(args))))
		return Action(func(*cobra.Command, []string) error { return err })(cmd, args)
	}
}
