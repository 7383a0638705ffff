package lint

import (
	"crypto/sha256"
	_ "embed"
	"fmt"
	"go/ast"
	"strings"
	"unicode/utf8"
)

const (
	maxColumns = 120
	tabColumns = 4
)

// oldLongLines has the fingerprints of the long lines that are older than the rule. Such a line may stay and move, but
// an edit makes it a new line. Nothing is ever added to the list. Unlike other exceptions (L3), an unused entry is no
// finding: it excuses no other line, and most changes would otherwise have to edit the list.
//
//go:embed testdata/old-long-lines.txt
var oldLongLines string

var lineLength = Rule{
	Name:   "line-length",
	Reason: "A long line hides its end in a review: break a line of Go that you add or edit, or name its parts.",
	Check: func(t Tree) (found []Finding) {
		old := map[string]bool{}
		for entry := range strings.FieldsSeq(oldLongLines) {
			old[entry] = true
		}
		for f := range t.goFiles {
			if ast.IsGenerated(f.syntax) {
				continue
			}
			f.eachLine(func(n int, line string) {
				columns := utf8.RuneCountInString(line) + (tabColumns-1)*strings.Count(line, "\t")
				if columns > maxColumns && !old[fingerprint(line)] {
					what := fmt.Sprintf("it has %d columns, and the limit is %d", columns, maxColumns)
					found = append(found, Finding{f.Path, n, what})
				}
			})
		}
		return found
	},
}

// fingerprint identifies a line. It ignores indentation and alignment, which gofmt changes with the lines around it.
func fingerprint(line string) string {
	sum := sha256.Sum256([]byte(strings.Join(strings.Fields(line), " ")))
	return fmt.Sprintf("%x", sum[:4])
}
