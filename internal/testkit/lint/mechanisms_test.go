package lint

import (
	"go/ast"
	"path"
	"regexp"
	"strings"
	"testing"
)

// Each constant, flag and row that docs/dev/mechanisms.md names exists.
func TestMechanismsNameConstantsAndRows(t *testing.T) {
	tree, err := readTree(repository)
	if err != nil {
		t.Fatal(err)
	}
	used, page := usedNames(tree), textOf(t, "docs/dev/mechanisms.md")
	// The groups are the linked file, the constants and the rows.
	mechanism := regexp.MustCompile(`(?m)^\| \[[^]]+\]\(([^)]+)\) \|([^|]*)\|[^|]+\|([^|]+)\|[^|]*\|$`)
	found := mechanism.FindAllStringSubmatch(page, -1)
	if len(found) == 0 || len(found) != strings.Count(page, "\n| [") {
		t.Fatal("docs/dev/mechanisms.md needs a link and five cells for each mechanism")
	}
	for _, cells := range found {
		linkedPackage := path.Base(path.Dir(cells[1]))
		for _, name := range namesIn(cells[2], "`([^`]+)`") {
			flag := `config."` + strings.TrimPrefix(name, "--") + `"`
			if !used[name] && !used[linkedPackage+"."+name] && !used[flag] {
				t.Errorf("docs/dev/mechanisms.md names %s for %s, which does not exist", name, cells[1])
			}
		}
		for _, code := range inlineCode.FindAllString(cells[3], -1) {
			if !isRow(used, strings.Trim(code, "`")) {
				t.Errorf("docs/dev/mechanisms.md names the row %s, which does not exist", code)
			}
		}
	}
}

// usedNames returns the identifiers and literals of each folder, such as node.packWait and rows."put-100". Of tests it
// returns only the benchmarks.
func usedNames(tree Tree) map[string]bool {
	used := map[string]bool{}
	for f := range tree.goFiles {
		folder := path.Base(f.dir()) + "."
		for node := range ast.Preorder(f.syntax) {
			var name string
			switch node := node.(type) {
			case *ast.Ident:
				name = node.Name
			case *ast.BasicLit:
				name = node.Value
			}
			if !f.isTest() || strings.HasPrefix(name, "Benchmark") {
				used[folder+name] = true
			}
		}
	}
	return used
}

// isRow reports whether name is a row of a benchmark, a pair of work and hardware, or a Go benchmark. The benchmarks
// are in another module and join some names at run time, so it looks for the parts of those.
func isRow(used map[string]bool, name string) bool {
	has := func(folder, text string) bool { return used[folder+`."`+text+`"`] }
	if command, isCommand := strings.CutPrefix(name, "commands: "); isCommand {
		return has("commands", command)
	}
	if work, hardware, isPair := strings.Cut(strings.TrimSuffix(name, "+used"), "@"); isPair {
		return has("hardware", work) && has("hardware", hardware)
	}
	switch group, rest, _ := strings.Cut(name, "-"); group {
	case "fault":
		return has("launch", rest)
	case "cost", "space":
		return has("rows", name) || has("rows", rest)
	}
	return has("rows", name) || used[name]
}
