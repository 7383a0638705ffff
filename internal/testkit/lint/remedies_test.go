package lint

import (
	"go/ast"
	"go/token"
	"regexp"
	"slices"
	"strconv"
	"testing"
)

// ofARemedy matches dangerous advice that only package remedy may give.
var ofARemedy = regexp.MustCompile(`(?i)"holdfast (serve"|compaction |alarm disarm|user passwd root|member (remove|promote) \{)` +
	`|"ch(mod|own) |\brestore [\w -]+ from a backup`)

// releasedErrors are errors of the API, which stay as they were released.
var releasedErrors = []string{
	"there is no other member from which the state could be fetched; restore the member from a backup",
}

// The messages of a member and of the doctor do not repeat a remedy. The help of commands may name any command.
func TestRemediesAreSaidOnce(t *testing.T) {
	tree, err := readTree(repository)
	if err != nil {
		t.Fatal(err)
	}
	layers := []string{"daemon", "api", "feature", "cluster", "state", "storage"}
	for _, f := range tree.files {
		checked := slices.ContainsFunc(layers, func(layer string) bool { return within(f.dir(), "internal/"+layer) })
		if !checked || f.syntax == nil || f.isTest() || f.dir() == "internal/feature/diagnose/remedy" {
			continue
		}
		ast.Inspect(f.syntax, func(n ast.Node) bool {
			text := joinedText(n)
			found := ofARemedy.FindString(text)
			if found != "" && !slices.Contains(releasedErrors, text) {
				t.Errorf("%s says %s: state the fact, and attach a remedy", f.tokens.Position(n.Pos()), found)
			}
			return found == ""
		})
	}
}

// joinedText returns the text of a string literal, or of a sum of them.
func joinedText(n ast.Node) (text string) {
	switch n := n.(type) {
	case *ast.BasicLit:
		text, _ = strconv.Unquote(n.Value) // a number has no text
	case *ast.BinaryExpr:
		if n.Op == token.ADD {
			text = joinedText(n.X) + joinedText(n.Y)
		}
	}
	return text
}
