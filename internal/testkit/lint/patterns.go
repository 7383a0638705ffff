package lint

import (
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"strconv"
)

var lazyPatterns = Rule{
	Name: "lazy-patterns",
	Reason: "Each command would compile all regular expressions at its start, so variables use lazy.Regexp. " +
		"A mistake in such a pattern would show only at its first use.",
	Check: func(t Tree) (found []Finding) {
		for f := range t.goFiles {
			inProduct := within(f.dir(), "cmd") || within(f.dir(), "internal") && !within(f.dir(), "internal/testkit")
			if !inProduct || f.isTest() {
				continue
			}
			ast.Inspect(f.syntax, func(n ast.Node) bool {
				switch n := n.(type) {
				case *ast.FuncDecl, *ast.FuncLit:
					return false // they do not run at the start
				case *ast.CallExpr:
					if fault := checkPattern(n); fault != "" {
						found = append(found, f.finding(n.Pos(), "%s", fault))
					}
				}
				return true
			})
		}
		return found
	},
}

// checkPattern says what is wrong with a call in the initializer of a variable, or returns "".
func checkPattern(call *ast.CallExpr) string {
	switch types.ExprString(call.Fun) {
	case "regexp.MustCompile":
		return "it is compiled at each start: use lazy.Regexp"
	case "lazy.Regexp":
		if literal, ok := call.Args[0].(*ast.BasicLit); ok && literal.Kind == token.STRING {
			pattern, _ := strconv.Unquote(literal.Value) // the parser has checked it
			if _, err := regexp.Compile(pattern); err != nil {
				return err.Error()
			}
		}
	}
	return ""
}
