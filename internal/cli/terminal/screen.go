package terminal

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"holdfast/internal/lib/shell"
)

// Screen describes the terminal for an output stream of a command. The zero value is a file or a
// pipe, which gets plain text of any width.
type Screen struct {
	Terminal bool
	Width    int  // in columns; 0 if unknown
	Height   int  // in rows; 0 if unknown
	colour   bool // colours are allowed (not with NO_COLOR or TERM=dumb)
	ascii    bool // the locale does not support Unicode
}

// ScreenOf returns the screen for a stream of cmd. Under the names of etcd's tools it returns the
// zero value, because their output is the same everywhere.
func ScreenOf(cmd *cobra.Command, stream any) Screen {
	if !IsHoldfast(cmd) || !IsTerminal(stream) {
		return Screen{}
	}
	locale := strings.ToUpper(cmp.Or(os.Getenv("LC_ALL"), os.Getenv("LC_CTYPE"), os.Getenv("LANG")))
	s := Screen{
		Terminal: true,
		colour:   os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb",
		ascii:    !strings.Contains(locale, "UTF-8") && !strings.Contains(locale, "UTF8"),
	}
	s.Width, s.Height, _ = term.GetSize(int(stream.(*os.File).Fd())) // zeros after an error
	return s
}

// Colour is the code of a colour in terminal escape sequences.
type Colour string

// The colours.
const (
	Red    Colour = "31"
	Green  Colour = "32"
	Yellow Colour = "33"
)

// Paint returns text in a colour if the screen supports colours.
func (s Screen) Paint(c Colour, text string) string {
	if !s.colour {
		return text
	}
	return "\x1b[" + string(c) + "m" + text + "\x1b[0m"
}

// Text returns text for the screen. On a terminal, control characters are escaped.
func (s Screen) Text(text string) string {
	if !s.Terminal {
		return text
	}
	return shell.Text(text)
}

// Lines returns text for the screen. On a terminal, control characters other
// than line breaks and tabs are escaped.
func (s Screen) Lines(text string) string {
	if !s.Terminal {
		return text
	}
	return shell.Lines(text)
}

// IsHoldfast reports whether cmd runs in the program holdfast. Under the names of etcd's tools, commands keep to the
// output and the errors of those, because scripts rely on them.
func IsHoldfast(cmd *cobra.Command) bool { return cmd.Root().Name() == "holdfast" }

// Wording returns current if the standard output of cmd is a terminal. Otherwise it returns piped, the
// text of earlier releases, which scripts may look for.
func Wording(cmd *cobra.Command, current, piped string) string {
	if ScreenOf(cmd, cmd.OutOrStdout()).Terminal {
		return current
	}
	return piped
}

// Count formats a number with a noun for the standard output of cmd. Piped output always has the plural.
func Count[N int | int64 | uint64](cmd *cobra.Command, n N, noun string) string {
	return Wording(cmd, shell.Count(n, noun), fmt.Sprintf("%d %ss", n, noun))
}

// manualTerms has pairs of an earlier release's phrase and the manual's. Single words would also match a line of a
// file, or a user's path.
var manualTerms = strings.NewReplacer(
	"cluster has machine version", "cluster format version is",
	"machine version", "cluster format version", "The way back", "The failback path", "opens every part", "opens all encrypted data",
	"archive's line", "archive's timeline", "current line", "current timeline", "encrypted line", "encrypted timeline",
	"no line yet", "no timeline yet", "no line of", "no timeline of", "lines that match", "timelines that match",
	"its line is", "its timeline is", "its next line", "its next timeline", "read another line", "read another timeline",
	"into this line", "into this timeline", "into the line", "into the timeline", "writes that line", "writes that timeline",
	"line's folder", "timeline's folder", "opens the line", "opens the timeline", "PLACE/LINE", "PLACE/TIMELINE",
	"next base (a full copy)", "next base backup", "next base on", "next base backup", " new base", " new base backup",
	"usable base", "usable base backup", "last base ", "last base backup ", "write a base", "write a base backup",
	" 1 keys", " 1 key", " 1 arguments", " 1 argument", " 1 revisions are", " 1 revision is", " 1 revisions", " 1 revision",
	" 1 fences were", " 1 fence was", "were 1 gaps", "was 1 gap", "granted or ended", "granted, were revoked or expired",
)

// quotedOrNot splits a message into quoted texts and the rest.
var quotedOrNot = regexp.MustCompile(`"(?:\\.|[^"\\])*"|[^"]+`)

// namedTimeline matches the earlier term before the name of a folder, which may be empty.
var namedTimeline = regexp.MustCompile(`the line ([0-9a-f]{16}|:)`)

// Terms is Wording for a message that also goes into JSON or over the wire, and so must keep its words at the source. A
// terminal gets the manual's terms and correct plurals. Quoted text stays, because it may be a key or a command to copy.
// So does the whole message if an argument of the program, such as a path, contains one of the phrases.
func (s Screen) Terms(message string) string {
	if arguments := strings.Join(os.Args, "\n"); !s.Terminal || manualTerms.Replace(arguments) != arguments {
		return message
	}
	return quotedOrNot.ReplaceAllStringFunc(message, func(text string) string {
		if text[0] == '"' && !strings.HasPrefix(text, `"holdfast key retire PLACE`) {
			return text
		}
		return manualTerms.Replace(namedTimeline.ReplaceAllString(text, "the timeline $1"))
	})
}

// Terms returns a message in the terms for the standard output of cmd.
func Terms(cmd *cobra.Command, s string) string { return ScreenOf(cmd, cmd.OutOrStdout()).Terms(s) }
