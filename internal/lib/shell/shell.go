// Package shell formats commands that users can copy into a shell, with every argument quoted as needed. Every
// message that suggests a command builds it here. It also escapes users' text for terminals.
package shell

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Command returns the words as a line for a shell.
func Command(words ...string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = Quote(word)
	}
	return strings.Join(quoted, " ")
}

// Quote quotes a word for a shell. In --flag=value, only the value is quoted.
func Quote(word string) string {
	if name, value, ok := strings.Cut(word, "="); ok && strings.HasPrefix(name, "--") && isPlain(name) {
		if value == "" {
			return word
		}
		return name + "=" + Quote(value)
	}
	switch {
	case isPlain(word):
		return word
	case strings.ContainsFunc(word, isTerminalControl) || !utf8.ValidString(word):
		// Control characters are escaped as $'\ooo', which bash, zsh and ksh understand.
		var b strings.Builder
		for i, r := range word {
			switch {
			case isTerminalControl(r) || r == utf8.RuneError:
				_, size := utf8.DecodeRuneInString(word[i:])
				for _, c := range []byte(word[i : i+size]) {
					fmt.Fprintf(&b, `\%03o`, c)
				}
			case r == '\'' || r == '\\':
				b.WriteString(`\` + string(r))
			default:
				b.WriteRune(r)
			}
		}
		return "$'" + b.String() + "'"
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// isPlain reports whether a word needs no quotes.
func isPlain(word string) bool {
	return word != "" && !strings.ContainsFunc(word, func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("_@%+=:,./-", r)
	})
}

// ToCluster returns a holdfast client command of words and connectionFlags. Flags in words have precedence. If words
// has --endpoints, the discovery flags are omitted.
func ToCluster(connectionFlags []string, words ...string) string {
	line := append([]string{"holdfast"}, words...)
	given := func(name string) bool {
		return slices.ContainsFunc(words, func(word string) bool { return strings.HasPrefix(word, name+"=") })
	}
	for _, flag := range connectionFlags {
		name, _, _ := strings.Cut(flag, "=")
		if !given(name) && (!strings.HasPrefix(name, "--discovery-") || !given("--endpoints")) {
			line = append(line, flag)
		}
	}
	return Command(line...)
}
