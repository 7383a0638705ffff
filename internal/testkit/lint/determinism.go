package lint

import (
	"go/ast"
	"slices"
)

// deterministic are the folders from replica down, without the log. The same entries must give the
// same state on every member (I5, M1).
var deterministic = []string{"internal/cluster/replica", "internal/cluster/integrity/digest", "internal/state", "internal/storage/batch", "internal/storage/store"}

func (f File) isDeterministic() bool {
	return !f.isTest() && slices.ContainsFunc(deterministic, func(folder string) bool { return within(f.dir(), folder) })
}

// goroutinesAllowed are the deterministic files that start one all the same, each with its reason.
var goroutinesAllowed = map[string]string{
	"internal/storage/store/monitor.go": "Pebble's Open never returns if the flush within it has failed for good; it is left behind then",
}

var noGoroutines = Rule{
	Name:   "no-goroutines",
	Reason: "From replica down nothing starts a goroutine: whoever calls decides what runs beside what, and a simulator can replay it.",
	Check: func(t Tree) (found []Finding) {
		for f := range t.goFiles {
			if !f.isDeterministic() || goroutinesAllowed[f.Path] != "" {
				continue
			}
			ast.Inspect(f.syntax, func(n ast.Node) bool {
				if g, ok := n.(*ast.GoStmt); ok {
					found = append(found, f.finding(g.Pos(), "%s: no goroutine: hand the work out instead", f.dir()))
				}
				return true
			})
		}
		return found
	},
}
