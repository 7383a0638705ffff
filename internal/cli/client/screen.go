package client

import (
	"cmp"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/internal/lib/shell"
)

// screen describes the terminal for an output stream of a command. The zero value is a file or a
// pipe, which gets plain text of any width.
type screen struct {
	terminal bool
	width    int  // in columns; 0 if unknown
	height   int  // in rows; 0 if unknown
	colour   bool // colours are allowed (not with NO_COLOR or TERM=dumb)
	ascii    bool // the locale does not support Unicode
}

// screenOf returns the screen for a stream of cmd. Under the names of etcd's tools it returns the
// zero value, because their output is the same everywhere.
func screenOf(cmd *cobra.Command, stream any) screen {
	if !isHoldfast(cmd) || !isTerminal(stream) {
		return screen{}
	}
	locale := strings.ToUpper(cmp.Or(os.Getenv("LC_ALL"), os.Getenv("LC_CTYPE"), os.Getenv("LANG")))
	s := screen{
		terminal: true,
		colour:   os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb",
		ascii:    !strings.Contains(locale, "UTF-8") && !strings.Contains(locale, "UTF8"),
	}
	s.width, s.height = terminalSize(stream.(*os.File))
	return s
}

// colour is the code of a colour in terminal escape sequences.
type colour string

const (
	red    colour = "31"
	green  colour = "32"
	yellow colour = "33"
)

// paint returns text in a colour if the screen supports colours.
func (s screen) paint(c colour, text string) string {
	if !s.colour {
		return text
	}
	return "\x1b[" + string(c) + "m" + text + "\x1b[0m"
}

// text returns text for the screen. On a terminal, control characters are escaped.
func (s screen) text(text string) string {
	if !s.terminal {
		return text
	}
	return shell.Text(text)
}

// lines is like text, but keeps line breaks.
func (s screen) lines(text string) string {
	if !s.terminal {
		return text
	}
	return shell.Lines(text)
}

// ErrorWord returns the first word of an error message of cmd on a stream, in red on a terminal.
func ErrorWord(cmd *cobra.Command, stream any, word string) string {
	return screenOf(cmd, stream).paint(red, word)
}

// GoodWord returns a word of cmd on a stream that says that all is well, in green on a terminal.
func GoodWord(cmd *cobra.Command, stream any, word string) string {
	return screenOf(cmd, stream).paint(green, word)
}

// Width returns the number of columns of a stream of cmd, or 0 if it is no terminal.
func Width(cmd *cobra.Command, stream any) int { return screenOf(cmd, stream).width }

// WarningWord returns the first word of a warning of cmd on a stream, in yellow on a terminal.
func WarningWord(cmd *cobra.Command, stream any, word string) string {
	return screenOf(cmd, stream).paint(yellow, word)
}

// isHoldfast reports whether cmd runs in the program holdfast. Under the names of etcd's tools, commands keep to the
// output and the errors of those, because scripts rely on them.
func isHoldfast(cmd *cobra.Command) bool { return cmd.Root().Name() == "holdfast" }
