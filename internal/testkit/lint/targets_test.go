package lint

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A long suite has one name for its target, its script and its variables, and the page describes it.
func TestSuitesHaveOneName(t *testing.T) {
	list, page := textOf(t, "test/suites.txt"), textOf(t, "docs/dev/longer-runs.md")
	format := regexp.MustCompile(`^([a-z0-9-]+) +\| (?:container|sandbox|idle) +\| [^|]+ \|((?: \w+=\S+)*)$`)
	targets := namesIn(textOf(t, "Makefile"), `(?m)^([\w-]+):`)
	targets = append(targets, namesIn(list, `(?m)^\[(\w+)\] `)...)
	for _, line := range regexp.MustCompile(`(?m)^[^#\[\n].*`).FindAllString(list, -1) {
		row := format.FindStringSubmatch(line)
		if row == nil {
			t.Errorf("test/suites.txt has a malformed row: %s", line)
			continue
		}
		suite, settings := row[1], namesIn(row[2], ` (\w+)=`)
		targets = append(targets, suite)
		script := textOf(t, "scripts/"+suite+".sh")
		for _, variable := range settings {
			if !regexp.MustCompile(`\b` + variable + `\b`).MatchString(script) {
				t.Errorf("test/suites.txt sets %s, which scripts/%s.sh does not know", variable, suite)
			}
		}
		described := regexp.MustCompile("(?m)^\\| `make " + suite + "` \\|.*\\|(.*)\\|$").FindStringSubmatch(page)
		if described == nil {
			t.Errorf("docs/dev/longer-runs.md has no row for make %s", suite)
			continue
		}
		prefix := strings.ToUpper(strings.ReplaceAll(suite, "-", "_")) + "_"
		for _, variable := range slices.Concat(settings, namesIn(described[1], "`([A-Z][A-Z0-9_]+)`")) {
			if !strings.HasPrefix(variable, prefix) {
				t.Errorf("the variable %s of make %s must begin with %s", variable, suite, prefix)
			}
		}
	}
	renamed := namesIn(textOf(t, "scripts/earlier-names.mk"), `(?m)^[\w-]+: (.*)`)
	for _, name := range slices.Concat(renamed, namesIn(page, "`make ([\\w-]+)")) {
		if !slices.Contains(targets, name) {
			t.Errorf("longer-runs.md or an earlier name refers to make %s, which does not exist", name)
		}
	}
}

// The page says which suites a change of each folder needs, and each suite is needed by some folder.
func TestFoldersHaveSuites(t *testing.T) {
	_, section, _ := strings.Cut(textOf(t, "docs/dev/longer-runs.md"), "## After a change\n")
	section, _, _ = strings.Cut(section, "\n## ")
	var folders, needed []string
	quoted := regexp.MustCompile("`([^`]+)`")
	for _, row := range regexp.MustCompile("(?m)^\\| (`.*) \\| (.*) \\|$").FindAllStringSubmatch(section, -1) {
		for _, match := range quoted.FindAllStringSubmatch(row[1], -1) {
			folders = append(folders, match[1])
		}
		needed = append(needed, namesIn(row[2], quoted.String())...)
	}
	for _, folder := range folders {
		if _, err := os.Stat(filepath.Join(repository, folder)); err != nil {
			t.Errorf("longer-runs.md names a folder that does not exist: %v", err)
		}
	}
	layers, err := os.ReadDir(filepath.Join(repository, "internal"))
	if err != nil {
		t.Fatal(err)
	}
	for _, layer := range layers {
		if layer.IsDir() && !slices.Contains(folders, "internal/"+layer.Name()) {
			t.Errorf("longer-runs.md does not say which suites a change of internal/%s needs", layer.Name())
		}
	}
	suites := namesIn(textOf(t, "test/suites.txt"), `(?m)^([a-z0-9-]+) +\|`)
	slices.Sort(suites)
	slices.Sort(needed)
	if needed = slices.Compact(needed); !slices.Equal(needed, suites) {
		t.Errorf("the folders in longer-runs.md need the suites\n%q, but there are\n%q", needed, suites)
	}
}

// The workflow takes its suites from the list, and notices skipped tests.
func TestWorkflowRunsTheList(t *testing.T) {
	workflow := textOf(t, ".github/workflows/ci.yml")
	machines := namesIn(workflow, `suite: \$\{\{ fromJSON\(needs\.list\.outputs\.(\w+)\)`)
	if !slices.Equal(machines, []string{"container", "sandbox"}) {
		t.Errorf("ci.yml runs the suites of the machines %q, want container and sandbox", machines)
	}
	if strings.Count(workflow, "scripts/strict.sh ${{ matrix.suite }}") != len(machines) {
		t.Error("a job of ci.yml runs its suites without scripts/strict.sh, so a skipped test would go unnoticed")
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
