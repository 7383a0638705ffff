package lint

import (
	"os"
	"strings"
	"testing"
)

// TestRulesCatch checks each rule with a tree that violates it and one that does not (L2).
func TestRulesCatch(t *testing.T) {
	const plain = "// Package x is x.\npackage x\n"
	code := func(lines ...string) string { return plain + "\n" + strings.Join(lines, "\n") + "\n" }
	for _, c := range []struct {
		rule, path, content string
		want                string // part of the expected finding; empty if none is expected
	}{
		{"layers", "internal/storage/store/x.go", code(`import _ "holdfast"`), "store must not import ."},
		{"layers", "internal/cluster/node/x.go", code(`import _ "holdfast/internal/feature/migrate/follow"`), "follow, which is above it"},
		{"layers", "x.go", code(`import _ "holdfast/internal/cli/client"`), "must not import internal/cli/client"},
		{"layers", "internal/odd/x.go", plain, "internal/odd is in no layer"},
		{"layers", "internal/state/mvcc/x_test.go", code(`import _ "holdfast/internal/cluster/node"`), ""},
		{"layers", "internal/state/mvcc/x.go", code(`import _ "holdfast/internal/storage/batch"`), ""},
		{"layers", "bench/x.go", code(`import _ "holdfast"`), ""},

		{"banned-imports", "internal/state/mvcc/x.go", code(`import _ "holdfast/internal/state/member"`), "only machine joins"},
		{"banned-imports", "internal/storage/batch/x.go", code(`import _ "math/rand/v2"`), "it imports math/rand/v2"},
		{"banned-imports", "internal/cluster/node/x.go", code(`import _ "net"`), ""},

		{"no-goroutines", "internal/storage/store/x.go", code("func f() {", "\tgo f()", "}"), "store: no goroutine"},
		{"no-goroutines", "internal/cluster/node/x.go", code("func f() {", "\tgo f()", "}"), ""},

		{"lazy-patterns", "internal/cli/x.go", code(`var x = regexp.MustCompile("a")`), "use lazy.Regexp"},
		{"lazy-patterns", "internal/cli/x.go", code(`var x = lazy.Regexp("(")`), "missing closing )"},
		{"lazy-patterns", "internal/cli/x.go", code(`var x = lazy.Regexp("a")`), ""},

		{"file-names", "internal/x/string_util.go", plain, "string_util"},
		{"file-names", "internal/x/types_test.go", plain, "types"},
		{"file-names", "internal/common/x.go", plain, "common"},
		{"file-names", "internal/x/database.go", plain, ""},

		{"no-machine-paths", "x.go", code("// see /wo" + "rk/x"), "it names /wo" + "rk/"},
		{"no-machine-paths", "docs/x.md", "shar" + "ed/X.md\n", "it names shar" + "ed/"},
		{"no-machine-paths", "docs/x.md", "(/ro" + "ot/go)\n", "/ro" + "ot/"},
		{"no-machine-paths", "docs/x.md", "the network/worker, /workers, unshar" + "ed/\n", ""},

		{"no-dead-links", "docs/x.md", "[a](y.md#z)\n", "there is no y.md#z"},
		{"no-dead-links", "docs/x.md", "# E\n[a](x.md#e) [b](../docs) [c](https://example.com) [d](#e) `[f](g)`\n```\n[h](i)\n```\n    m[j](k)\n", ""},
		{"no-dead-links", "docs/x.md", "# E\n[a](x.md#z)\n", "no heading leads to x.md#z"},
		{"no-dead-links", "docs/x.md", "## The `--name`, and more\n[a](#the---name-and-more)\n", ""},

		{"no-sleep-in-tests", "x_test.go", code(`import "time"`, "", "func f() { time.Sleep(1) }"), "it sleeps"},
		{"no-sleep-in-tests", "x_test.go", code(`import "time"`, "", "func f() {", "\tfor i := 0; i < 9; i++ {", "\t\ttime.Sleep(1)", "\t}", "}"), "it sleeps"},
		{"no-sleep-in-tests", "x_test.go", code(`import "time"`, "", "func f() {", "\tfor !g() {", "\t\ttime.Sleep(1)", "\t}", "}"), ""},
		{"no-sleep-in-tests", "x_test.go", code("func f() { time.Sleep(1) }"), "it sleeps"},
		{"no-sleep-in-tests", "x_test.go", code("func f() { rest := time.NewTimer(1); <-rest.C }"), "it sleeps"},
		{"no-sleep-in-tests", "x_test.go", code("func f() { select { case <-done: case <-time.After(1): } }"), ""},
		{"no-sleep-in-tests", "x_test.go", code("func f() { synctest.Test(t, func() { time.Sleep(1) }) }"), ""},
		{"no-sleep-in-tests", "x_test.go", code("func f() { memnet.Virtual(t, g) }", "func g() { h() }", "func h() { time.Sleep(1) }"), ""},
		{"no-sleep-in-tests", "x_test.go", code("func f() { memnet.Virtual(t, g); g() }", "func g() { time.Sleep(1) }"), "it sleeps"},
		{"no-sleep-in-tests", "x.go", code(`import "time"`, "", "func f() { time.Sleep(1) }"), ""},
	} {
		rule := ruleByName(t, c.rule)
		found := rule.Check(newTree(map[string]string{c.path: c.content}))
		switch {
		case c.want == "" && len(found) > 0:
			t.Errorf("%s finds in the good %s: %+v\n%s", c.rule, c.path, found, c.content)
		case c.want != "" && (len(found) == 0 || !strings.Contains(found[0].What, c.want)):
			t.Errorf("%s finds in the bad %s: %+v, want %q\n%s", c.rule, c.path, found, c.want, c.content)
		}
	}
}

// TestEveryRuleIsTested checks that each rule has a test case, a reason and a unique name.
func TestEveryRuleIsTested(t *testing.T) {
	source, err := os.ReadFile("self_test.go")
	if err != nil {
		t.Fatal(err)
	}
	seen := map[string]bool{}
	for _, rule := range Rules() {
		if seen[rule.Name] || rule.Reason == "" || !strings.Contains(string(source), `{"`+rule.Name+`", `) {
			t.Errorf("the rule %q is not whole", rule.Name)
		}
		seen[rule.Name] = true
	}
}

func ruleByName(t *testing.T, name string) Rule {
	t.Helper()
	for _, rule := range Rules() {
		if rule.Name == name {
			return rule
		}
	}
	t.Fatalf("there is no rule %s", name)
	return Rule{}
}

func TestIndirectImports(t *testing.T) {
	found := bannedImports.Check(newTree(map[string]string{
		"x.go":                "package x\nimport _ \"holdfast/internal/lib/y\"",
		"internal/lib/y/y.go": "package y\nimport _ \"github.com/spf13/cobra\"",
	}))
	if len(found) != 1 || !strings.Contains(found[0].What, "internal/lib/y, which imports github.com/spf13/cobra") {
		t.Errorf("found %+v", found)
	}
}
