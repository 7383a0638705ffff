package client

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"
)

// The exit codes, which are those of etcdctl. With code 128, nothing was sent.
const (
	exitFailed       = 1   // the cluster refused, or did not answer in time; also an unknown flag
	exitNoConnection = 2   // the client could not be created, because of a wrong password or without an endpoint
	exitBadInput     = 3   // the standard input is not a valid transaction
	exitBadFeature   = 4   // the value of a flag is unknown
	exitInterrupted  = 5   // a snapshot was not saved, or the server ended a watch
	exitBadArguments = 128 // the arguments do not fit the command
)

// exitError is an error with an exit code. When a command returns it, its text has already been printed.
type exitError struct {
	code    int
	err     error
	hint    string // advice for the user in a sentence; may be empty
	printed bool   // err has already been printed
}

func (f *exitError) Error() string { return f.err.Error() }
func (f *exitError) Unwrap() error { return f.err }

// withExitCode adds an exit code to err. It returns nil for nil.
func withExitCode(code int, err error) error {
	if err == nil {
		return nil
	}
	return &exitError{code: code, err: err}
}

func badArguments(format string, args ...any) error {
	return withExitCode(exitBadArguments, fmt.Errorf(format, args...))
}

// ExitCode returns the exit code for a command that returned err: 0 for nil, and 1 for an error
// that is not from a client command.
func ExitCode(err error) int {
	if err == nil {
		return 0
	}
	if f, ok := errors.AsType[*exitError](err); ok {
		return f.code
	}
	return exitFailed
}

// action returns the RunE of a command that calls do. It prints an error once, without the usage
// text, which would not help after most errors.
func action(do func(cmd *cobra.Command, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		cmd.SilenceUsage, cmd.SilenceErrors = true, true
		err := NormalizeFlags(cmd)
		if err == nil {
			err = do(cmd, args)
		}
		if err == nil {
			return nil
		}
		printError(cmd, err)
		return err
	}
}

// printError prints an error, and the hint if there is one.
func printError(cmd *cobra.Command, err error) {
	stderr := cmd.ErrOrStderr()
	f, ok := errors.AsType[*exitError](err)
	if ok && f.printed {
		return
	}
	screen := screenOf(cmd, stderr)
	fmt.Fprintln(stderr, screen.paint(red, "Error:"), screen.lines(err.Error()))
	if ok && f.hint != "" {
		fmt.Fprintln(stderr, screen.lines(f.hint))
	}
}

// warn prints a warning about a problem that does not stop the command.
func warn(cmd *cobra.Command, format string, args ...any) {
	stderr := cmd.ErrOrStderr()
	fmt.Fprintf(stderr, "%s %s\n", WarningWord(cmd, stderr, "Warning:"), screenOf(cmd, stderr).lines(fmt.Sprintf(format, args...)))
}

// badFlag handles errors of cobra about the flags of cmd.
func badFlag(cmd *cobra.Command, err error) error {
	cmd.SilenceUsage, cmd.SilenceErrors = true, true
	err = &exitError{
		code: exitFailed,
		err:  err,
		hint: suggestFlag(cmd, err) + fmt.Sprintf("\"%s --help\" lists the flags.", cmd.CommandPath()),
	}
	printError(cmd, err)
	return err
}

// PathAction is like action, for a command whose arguments are paths.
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

// Exit returns the error for a command that has already printed its result, with an exit code.
func Exit(code int, err error) error { return &exitError{code: code, err: err, printed: true} }
