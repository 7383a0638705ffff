package store

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
)

// Each constant for a family has exactly one row in Families, so that no family is left out of backups unnoticed.
func TestEveryFamilyIsInTheTable(t *testing.T) {
	declaration := regexp.MustCompile(`(Family\w+)\s+(?:byte\s+)?= (?:byte\()?'(.)'`)
	files, _ := filepath.Glob("*.go") // the pattern is valid
	declared := map[byte]bool{}
	for _, name := range files {
		source, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range declaration.FindAllSubmatch(source, -1) {
			first := match[2][0]
			if ClassOf(first) == 0 {
				t.Errorf("%s has no row with a class in Families; see CONTRIBUTING.md", match[1])
			}
			if declared[first] {
				t.Errorf("%s has the byte of another family", match[1])
			}
			declared[first] = true
		}
	}
	if len(declared) != len(Families) {
		t.Errorf("%d families are declared, and the table has %d rows", len(declared), len(Families))
	}
}

// A family has only a class that backups can honour for it.
func TestFamiliesFitTheirClasses(t *testing.T) {
	if last := slices.Max(FamiliesOf(ClassRecords)); last >= FamilyMeta {
		t.Errorf("the family %q of ClassRecords must sort before %q", last, FamilyMeta)
	}
	if got := string(FamiliesOf(ClassKeys)) + string(FamiliesOf(ClassMeta)); got != "hovm" {
		t.Errorf("ClassKeys and ClassMeta have the families %q, but no code saves a further one", got)
	}
}
