// Etcdverdict judges the output of one of etcd's end-to-end tests, for scripts/etcd-e2e.sh. It prints the verdict, and
// exits with 1 if the test has failed in a way that the list does not allow. The list describes its own format.
//
//	etcdverdict test/etcd/differences.txt e2e/TestCtlV3Elect <output
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
)

func main() {
	verdict, err := run(os.Args[1:])
	if err != nil {
		fmt.Println("FAILED:", err)
		os.Exit(1)
	}
	fmt.Println(verdict)
}

func run(args []string) (string, error) {
	if len(args) != 2 {
		return "", errors.New("name the list and a test")
	}
	list, err := os.ReadFile(args[0])
	if err != nil {
		return "", err
	}
	allowed, err := parseList(string(list))
	if err != nil {
		return "", err
	}
	text, err := io.ReadAll(os.Stdin)
	if err != nil {
		return "", err
	}
	return judge(path.Base(args[1]), parseOutput(string(text)), allowed[args[1]])
}

// parseList returns the patterns of each listed test.
func parseList(list string) (map[string][]*regexp.Regexp, error) {
	allowed := map[string][]*regexp.Regexp{}
	var name string
	for line := range strings.SplitSeq(list, "\n") {
		switch {
		case line == "" || line[0] == '#':
		case line[0] == '\t':
			pattern, err := regexp.Compile(line[1:])
			if err != nil {
				return nil, fmt.Errorf("%s: %w", name, err)
			}
			if pattern.MatchString("") {
				return nil, fmt.Errorf("%s: the pattern %q allows any failure", name, pattern)
			}
			allowed[name] = append(allowed[name], pattern)
		default:
			name, _, _ = strings.Cut(line, " ")
			allowed[name] = nil
		}
	}
	for name, patterns := range allowed {
		if len(patterns) == 0 {
			return nil, fmt.Errorf("the list does not say which failure of %s it allows", name)
		}
	}
	return allowed, nil
}

// judge returns the verdict on a test, or an error that names a failure which the patterns do not allow.
func judge(test string, o output, allowed []*regexp.Regexp) (string, error) {
	switch {
	case o.results[test] == "SKIP":
		return "skipped", nil
	case o.results[test] == "PASS" && allowed == nil:
		return "passed", nil
	case o.results[test] == "PASS":
		return "passed, though it is listed as a difference", nil
	case allowed == nil:
		return "", errors.New("it is not listed as a difference")
	}
	hasFirst, explained := false, map[string]bool{}
	for _, m := range o.messages {
		text := m.test + ": " + m.text
		match := slices.IndexFunc(allowed, func(pattern *regexp.Regexp) bool { return pattern.MatchString(text) })
		if match < 0 {
			if m.isFailure() {
				return "", fmt.Errorf("the list does not allow %.500s", text)
			}
			continue
		}
		if match > 0 && m.isPanic() {
			continue // it may end the test, but is not the reason why a subtest has failed before
		}
		hasFirst = hasFirst || match == 0
		for name := m.test; name != "."; name = path.Dir(name) { // a subtest also fails its parents
			explained[name] = true
		}
	}
	if !hasFirst {
		return "", fmt.Errorf("it lacks the listed failure %s", allowed[0])
	}
	for name, result := range o.results {
		if result == "FAIL" && !explained[name] {
			return "", fmt.Errorf("%s has none of the listed failures", name)
		}
	}
	return "failed, as listed", nil
}
