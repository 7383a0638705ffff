package lint

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The list of slow tests names tests that exist, and leaves those that catch planted bugs in "make test".
func TestSlowList(t *testing.T) {
	readAll := func(pattern string) string {
		var all []byte
		paths, _ := filepath.Glob(filepath.Join("../../..", pattern))
		for _, path := range paths {
			content, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, content...)
		}
		return string(all)
	}
	var whole, split, tests []string
	for _, line := range regexp.MustCompile(`(?m)^\./.*`).FindAllString(readAll("test/slow.txt"), -1) {
		words := strings.Fields(line)
		if len(words) == 1 {
			whole = append(whole, words[0])
			continue
		}
		split, tests = append(split, words[0]), append(tests, words[1:]...)
		source := readAll(words[0] + "/*_test.go")
		for _, name := range words[1:] {
			if !strings.Contains(source, "\nfunc "+name+"(") {
				t.Errorf("%s has no %s", words[0], name)
			}
		}
	}
	bugs := regexp.MustCompile(`Package: (.*)\nTests: (.*)`).FindAllStringSubmatch(readAll("test/faults/*.patch"), -1)
	if len(bugs) == 0 || len(tests) == 0 {
		t.Fatalf("%d planted bugs and %d listed tests", len(bugs), len(tests))
	}
	for _, bug := range bugs {
		covers := func(pattern string) bool {
			parent, below := strings.CutSuffix(pattern, "...")
			return pattern == bug[1] || below && strings.HasPrefix(bug[1]+"/", parent)
		}
		moved, source := false, readAll(bug[1]+"/*_test.go")
		for _, test := range regexp.MustCompile(`func (Test\w+)`).FindAllStringSubmatch(source, -1) {
			moved = moved || regexp.MustCompile(bug[2]).MatchString(test[1]) && !slices.Contains(tests, test[1])
		}
		if moved && slices.Contains(split, bug[1]) || slices.ContainsFunc(whole, covers) {
			t.Errorf(`%s of %s catches a planted bug, so it belongs to "make test"`, bug[2], bug[1])
		}
	}
}
