package servertest

import (
	"math/rand/v2"
	"strings"
)

// AwkwardText returns a text of pieces that YAML, JSON or editors treat specially.
func AwkwardText(r *rand.Rand) string {
	pieces := []string{"a", "b c", " ", "\n", "\n", "\r\n", "\t", "#", ": ", "- ", "null", "~", "yes", "010", "1e3", "<<", "'", `"`, `\`, "{", "&x", "!",
		"|", "---", "é", "😀", "\u2028", "\u0085", "\u00a0", "\ufeff", "\ufffd", "\x00", "\xff", "\x1b", "2026-01-01", strings.Repeat("long word ", 20)}
	var b strings.Builder
	for range r.IntN(5) {
		b.WriteString(pieces[r.IntN(len(pieces))])
	}
	return b.String()
}
