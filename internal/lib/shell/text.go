package shell

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Text returns users' text so that it stays within one line of a terminal and changes nothing
// around it. Invalid UTF-8 and the characters that a terminal would obey become \xNN.
func Text[T ~string | ~[]byte](text T) string { return escape(string(text), "") }

// Lines is like Text, but keeps line feeds and tabs. It is for values and whole messages.
func Lines[T ~string | ~[]byte](text T) string { return escape(string(text), "\n\t") }

// escape writes invalid UTF-8 and terminal control characters, except those in keep, as \xNN.
func escape(text, keep string) string {
	var shown strings.Builder
	shown.Grow(len(text))
	for len(text) > 0 {
		r, size := utf8.DecodeRuneInString(text)
		if r == utf8.RuneError && size == 1 || isTerminalControl(r) && !strings.ContainsRune(keep, r) {
			for _, b := range []byte(text[:size]) {
				fmt.Fprintf(&shown, `\x%02x`, b)
			}
		} else {
			shown.WriteString(text[:size])
		}
		text = text[size:]
	}
	return shown.String()
}

// isTerminalControl reports whether a terminal takes r as an instruction: a control character, a line or
// paragraph separator, or an override of the direction of text.
func isTerminalControl(r rune) bool {
	return unicode.IsControl(r) || r >= '\u2028' && r <= '\u202e' || r >= '\u2066' && r <= '\u2069'
}

// Wrap returns the words in lines of at most width characters. The first line begins with prefix, and the others are
// indented as far.
func Wrap(prefix string, words []string, width int) string {
	var b strings.Builder
	line, empty := prefix, true
	for _, word := range words {
		if !empty && utf8.RuneCountInString(line+word) >= width {
			b.WriteString(line + "\n")
			line, empty = strings.Repeat(" ", len(prefix)), true
		}
		if !empty {
			line += " "
		}
		line, empty = line+word, false
	}
	return b.String() + line + "\n"
}
