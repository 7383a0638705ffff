// Package suggest finds the known name that is closest to a misspelled one.
package suggest

import (
	"strings"

	"github.com/agext/levenshtein"
)

// maxWordBytes is the length above which a word is not considered a typo.
const maxWordBytes = 64

// shortWordBytes is the length up to which only a missing letter or swapped letters count as a typo.
const shortWordBytes = 4

// Nearest returns the known name that is closest to word, or "" if none is close. It ignores case and treats
// underscores as dashes.
func Nearest(word string, known []string) string {
	if len(word) > maxWordBytes {
		return ""
	}
	word = strings.ReplaceAll(strings.ToLower(word), "_", "-")
	best, fewest := "", 1+max(1, len(word)/4)
	for _, name := range known {
		// One other letter turns a short word into another word, such as "keys" into "key".
		if len(word) <= shortWordBytes && len(name) <= len(word) && name != word && !swapped(word, name) {
			continue
		}
		if n := Typos(word, name); n < fewest {
			best, fewest = name, n
		}
	}
	return best
}

// Typos counts the mistakes that turn name into word. Two swapped letters count as one, if they are the only mistake.
func Typos(word, name string) int {
	if word != name && swapped(word, name) {
		return 1
	}
	return Distance(word, name)
}

// swapped reports whether word is name with two adjacent letters in the other order.
func swapped(word, name string) bool {
	for i := 1; i < len(name); i++ {
		letters := []byte(name)
		letters[i-1], letters[i] = name[i], name[i-1]
		if word == string(letters) {
			return true
		}
	}
	return false
}

// Distance is the number of insertions, deletions and replacements of a character that turn a into b.
func Distance(a, b string) int { return levenshtein.Distance(a, b, nil) }
