package lint

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Each target of the Makefile runs in a workflow, or docs/dev/longer-runs.md says why it does not.
func TestEveryTargetRuns(t *testing.T) {
	makefile := textOf(t, "Makefile")
	workflow := textOf(t, ".github/workflows/ci.yml")
	_, reasons, _ := strings.Cut(textOf(t, "docs/dev/longer-runs.md"), "\n## Targets that no workflow names\n")
	reasons, _, _ = strings.Cut(reasons, "\n## ")

	targets := namesIn(makefile, `(?m)^([\w-]+):`)
	_, earlier, _ := strings.Cut(makefile, "\n# Earlier names")
	accounted := slices.Concat(
		namesIn(textOf(t, ".ci/run"), `scripts/test\.sh (.*)`),
		namesIn(workflow, `target: \[([^\]]*)\]`),
		namesIn(textOf(t, ".github/workflows/release.yml"), `run: make (.*)`),
		namesIn(reasons, "(?m)^\\| (`.*?`) \\| \\S.* \\|$"),
		namesIn(earlier, `(?m)^([\w-]+): [\w-]+$`),
	)
	for _, target := range targets {
		if !slices.Contains(accounted, target) {
			t.Errorf("make %s runs in no workflow; add it to ci.yml, or say why not in docs/dev/longer-runs.md", target)
		}
	}
	for _, name := range slices.Concat(accounted, namesIn(earlier, `(?m): ([\w-]+)$`)) {
		if !slices.Contains(targets, name) {
			t.Errorf("a workflow, longer-runs.md or an earlier name refers to make %s, which does not exist", name)
		}
	}
	if strings.Count(workflow, "scripts/strict.sh ${{ matrix.target }}") != strings.Count(workflow, "target: [") {
		t.Error("a job of ci.yml runs its targets without scripts/strict.sh, so a skipped test would go unnoticed")
	}
}

// textOf returns the contents of a file of the repository.
func textOf(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repository, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// namesIn returns the names that the first group of the pattern contains, from all its matches.
func namesIn(text, pattern string) (names []string) {
	name := regexp.MustCompile(`[\w.-]+`)
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		names = append(names, name.FindAllString(match[1], -1)...)
	}
	return names
}
