package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"
)

// lineEnds are the characters that remain at the end of a value when a shell reads a file with Windows line ends.
const lineEnds = "\r\n"

func withoutLineEnd(text string) string { return strings.TrimRight(text, lineEnds) }

// normalize removes the line ends from the values. It returns a warning for each value that had one. The
// warning names the place, not the value, which may be a password.
func normalize(values map[string]rawValue) (warnings []Warning) {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		g := values[name]
		text := withoutLineEnd(g.text)
		if text == g.text {
			continue
		}
		g.text = text
		values[name] = g
		warnings = append(warnings, Warning(fmt.Sprintf("%s ends in a line break, which is left out. If the value comes from a file that "+
			"was saved on Windows, save that file with Unix line endings.", g.place(name))))
	}
	return warnings
}

// checkCharacters refuses control characters in texts and lists. They are there by accident, and
// make names that nobody can type.
func (s Setting) checkCharacters(from string) error {
	var texts []string
	switch p := s.field.(type) {
	case *string:
		texts = []string{*p}
	case *[]string:
		texts = *p
	case *[]InitialMember:
		for _, member := range *p {
			texts = append(texts, member.Name)
		}
	}
	for _, text := range texts {
		for i, r := range text {
			if !unicode.IsControl(r) || s.SpansLines && unicode.IsSpace(r) {
				continue
			}
			if from != "" {
				from = " (from " + from + ")"
			}
			return valueError("--%s%s holds the control character %U after %d bytes, but must be plain text: remove the character", s.Name, from, r, i)
		}
	}
	return nil
}
