package lint

import (
	"path"
	"strings"
	"testing"
)

// Each test that docs/dev/guarantees.md names for a promise exists.
func TestGuaranteesNameTests(t *testing.T) {
	tree, err := readTree(repository)
	if err != nil {
		t.Fatal(err)
	}
	exists := map[string]bool{}
	for _, f := range tree.files {
		f.eachLine(func(_ int, line string) {
			if rest, ok := strings.CutPrefix(line, "func Test"); ok {
				name, _, _ := strings.Cut(rest, "(")
				exists[path.Base(path.Dir(f.Path))+".Test"+name] = true
			}
		})
	}
	named := namesIn(textOf(t, "docs/dev/guarantees.md"), "`(\\w+\\.Test\\w+)`")
	if len(named) == 0 {
		t.Fatal("docs/dev/guarantees.md names no test")
	}
	for _, name := range named {
		if !exists[name] && !exists[name+"Integration"] {
			t.Errorf("docs/dev/guarantees.md names %s, which does not exist", name)
		}
	}
}
