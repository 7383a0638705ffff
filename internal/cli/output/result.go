package output

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"holdfast/internal/cli/terminal"
)

// This file is for Holdfast's own commands that report in sentences. With --write-out=json, their standard output has
// only JSON, one object on each line.

// Object is the result of a command. Scripts read its names, so they never change.
type Object map[string]any

// WantsJSON reports whether cmd was asked for JSON.
func WantsJSON(cmd *cobra.Command) bool {
	f := cmd.Flag("write-out")
	return f != nil && f.Value.String() == JSON
}

// Result prints the result of a command: as JSON if that was asked for, and otherwise as the given text.
func Result(cmd *cobra.Command, result Object, format string, args ...any) error {
	if WantsJSON(cmd) {
		return ResultIfJSON(cmd, result)
	}
	_, err := fmt.Fprintf(cmd.OutOrStdout(), format, args...)
	return err
}

// ResultIfJSON prints the result of a command that has written its text to Prose.
func ResultIfJSON(cmd *cobra.Command, result Object) error {
	if !WantsJSON(cmd) {
		return nil
	}
	p := &Printer{Writer: terminal.Writer{Out: terminal.SafeStdout(cmd)}}
	p.text, _ = cmd.Flags().GetBool("text") // false for a command without that flag
	p.JSON(result)
	return p.Err
}

// Prose returns where a command writes text that a person may need while it runs. That is the standard error if the
// standard output is for JSON.
func Prose(cmd *cobra.Command) io.Writer {
	if WantsJSON(cmd) {
		return terminal.Safe(cmd, cmd.ErrOrStderr())
	}
	return terminal.SafeStdout(cmd)
}

// CheckSimpleOrJSON refuses all other formats.
func CheckSimpleOrJSON(format string) error {
	if format != Simple && format != JSON {
		return UnsupportedFormat(format)
	}
	return nil
}

// WithJSONFlag adds --write-out to a command that lacks the flags of a client, and returns the command.
func WithJSONFlag(cmd *cobra.Command) *cobra.Command {
	format := formatFlag(Simple)
	cmd.Flags().VarP(&format, "write-out", "w", "output `format`: simple, json")
	return cmd
}

// formatFlag refuses a wrong format before its command has done anything.
type formatFlag string

func (f *formatFlag) String() string { return string(*f) }
func (f *formatFlag) Type() string   { return "string" }

func (f *formatFlag) Set(format string) error {
	*f = formatFlag(format)
	return CheckSimpleOrJSON(format)
}
