package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const allowedSkipsPath = "test/allowed-skips.txt"

// A testRow is a line that the program summary has written about one test or package.
type testRow struct {
	verdict  string // pass, fail or skip
	seconds  int
	name     string
	messages []string
}

func (t testRow) reason() string { return strings.Join(t.messages, " ") }

func hasFailure(tests []testRow) bool {
	return slices.ContainsFunc(tests, func(t testRow) bool { return t.verdict == "fail" })
}

// readTestRows reads the rows of a suite. A suite that does not call go_test has none.
func readTestRows(path string) (tests []testRow, err error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for line := range strings.Lines(string(text)) {
		columns := strings.Split(strings.TrimRight(line, "\t\n"), "\t")
		if len(columns) < 3 {
			return tests, fmt.Errorf("%s has the incomplete row %q", path, line)
		}
		seconds, _ := strconv.Atoi(columns[1]) // only the list of the slowest tests uses it
		tests = append(tests, testRow{columns[0], seconds, columns[2], columns[3:]})
	}
	return tests, err
}

// allowedSkips match the messages of the skips that a strict run accepts.
type allowedSkips []*regexp.Regexp

func readAllowedSkips() (allowed allowedSkips, err error) {
	text, err := os.ReadFile(allowedSkipsPath)
	for line := range strings.SplitSeq(string(text), "\n") {
		if strings.TrimSpace(line) == "" || line[0] == '#' {
			continue
		}
		pattern, err := regexp.Compile(line)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", allowedSkipsPath, err)
		}
		allowed = append(allowed, pattern)
	}
	return allowed, err
}

var namedSuite = regexp.MustCompile(`make ([a-z0-9-]+) `)

// judge turns each skip that is not allowed into a failure. A test may be skipped because another suite runs it, but
// not in that suite or in its larger forms, whose names begin with its name.
func (allowed allowedSkips) judge(suite string, tests []testRow) {
	for i, t := range tests {
		matches := func(pattern *regexp.Regexp) bool { return pattern.MatchString(t.reason()) }
		named := namedSuite.FindStringSubmatch(t.reason())
		var why string
		switch {
		case t.verdict != "skip":
			continue
		case named != nil && strings.HasPrefix(suite+"-", named[1]+"-"):
			why = "it was skipped by the suite that should run it: "
		case !slices.ContainsFunc(allowed, matches):
			why = "it was skipped, which " + allowedSkipsPath + " does not allow: "
		default:
			continue
		}
		tests[i].verdict, tests[i].messages = "fail", []string{why + t.reason()}
	}
}
