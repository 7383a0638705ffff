package datadir

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Each name in capital letters that the package's code has is one row of the table, and is on the page of formats.
func TestEveryMarkerHasARow(t *testing.T) {
	read := func(path string) string {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	capitals := regexp.MustCompile(`"([A-Z][A-Z0-9_.-]+)"`)
	names := map[string]bool{memberName: true}
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		for _, found := range capitals.FindAllStringSubmatch(read(file), -1) {
			names[found[1]] = true
		}
	}
	delete(names, lockName)  // it has no text
	delete(names, ownerName) // it is in --wal-dir

	page := read("../../../docs/dev/formats/datadir.md")
	for _, m := range markers {
		if !names[m.name] {
			t.Errorf("%s has two rows, or no name in capital letters", m.name)
		}
		if !strings.Contains(page, "\n| `"+m.name+"`") {
			t.Errorf("docs/dev/formats/datadir.md does not describe %s", m.name)
		}
		delete(names, m.name)
	}
	for name := range names {
		t.Errorf("%s has no row in markers", name)
	}
}
