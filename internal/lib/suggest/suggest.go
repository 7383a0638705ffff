// Package suggest finds the known name that is closest to a misspelled one.
package suggest

import "strings"

// maxWordBytes is the length above which a word is not considered a typo.
const maxWordBytes = 64

// Nearest returns the known name that is closest to word, or "" if none is close. It ignores case and treats
// underscores as dashes.
func Nearest(word string, known []string) string {
	if len(word) > maxWordBytes {
		return ""
	}
	word = strings.ReplaceAll(strings.ToLower(word), "_", "-")
	best, bestDistance := "", 1+max(2, len(word)/3)
	for _, name := range known {
		if d := Distance(word, name); d < bestDistance {
			best, bestDistance = name, d
		}
	}
	return best
}

// Distance is the number of single-byte insertions, deletions and replacements that turn a into b (Levenshtein).
func Distance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			replace := diagonal
			if a[i] != b[j] {
				replace++
			}
			diagonal = row[j+1]
			row[j+1] = min(replace, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}
