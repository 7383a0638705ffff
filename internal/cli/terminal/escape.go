package terminal

import (
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"holdfast/internal/lib/shell"
)

// SafeStdout returns the command's standard output. On a terminal, it escapes control characters in
// users' text, because they could change what the terminal shows. Files and pipes get every byte
// unchanged, and so does all output under the names of etcd's tools.
func SafeStdout(cmd *cobra.Command) io.Writer { return Safe(cmd, cmd.OutOrStdout()) }

// Safe is SafeStdout for any stream.
func Safe(cmd *cobra.Command, out io.Writer) io.Writer {
	if !ScreenOf(cmd, out).Terminal {
		return out
	}
	return escaper{out}
}

// escaper writes control characters and invalid UTF-8 as \xNN, except line breaks and tabs. A
// character must not be split between two calls of Write.
type escaper struct{ to io.Writer }

func (e escaper) Write(text []byte) (int, error) {
	if _, err := io.WriteString(e.to, shell.Lines(text)); err != nil {
		return 0, err
	}
	return len(text), nil
}

// Writer writes to w and keeps the first error, so that a printer checks for errors once at the end.
type Writer struct {
	Out io.Writer
	Err error
}

// Multiline is an argument of printf that keeps its line breaks at a terminal, such as a value.
type Multiline []byte

// Printf writes formatted text. At a terminal, line breaks in arguments of type string and []byte
// are escaped, so that no name can forge a line.
func (s *Writer) Printf(format string, args ...any) {
	if s.Err != nil {
		return
	}
	if s.Terminal() {
		args = slices.Clone(args)
		for i, arg := range args {
			switch text := arg.(type) {
			case string:
				args[i] = shell.Text(text)
			case []byte:
				args[i] = shell.Text(text)
			}
		}
	}
	_, s.Err = fmt.Fprintf(s.Out, format, args...)
}

// Terminal reports whether s writes to a terminal at which users' text is escaped.
func (s *Writer) Terminal() bool {
	_, is := s.Out.(escaper)
	return is
}
