package main

import (
	"regexp"
	"strings"
)

// output is what a verbose test has printed.
type output struct {
	results  map[string]string // PASS, FAIL or SKIP, for each test and subtest
	messages []message
}

// A message is one call of t.Log, t.Error or t.Fatal, or a panic with its stacks. The text is a single line.
type message struct{ test, text string }

func (m message) isPanic() bool { return strings.HasPrefix(m.text, "panic: ") }

// isFailure recognizes panics and failed assertions. A plain t.Error looks like a t.Log.
func (m message) isFailure() bool {
	return m.isPanic() || strings.Contains(m.text, " Error Trace: ")
}

var (
	// An item is the name of the test that prints next, a result, a message, or a panic, which ends the output.
	item = regexp.MustCompile(`(?m)^(?:=== (?:RUN|CONT|NAME) +(Test\S*)| *--- (PASS|FAIL|SKIP): (\S+)|` +
		`( {4}\w+\.go:\d+: .*(?:\n {8}.*)*|panic: (?s:.*)))`)
	sourcePath = regexp.MustCompile(`\S*/(\w+\.go:\d+)`)
	// An assertion names its test. Go prints it under the parent's name if that test has ended already.
	asserter = regexp.MustCompile(` Error Trace: .* Test: (Test\S*)`)
)

func parseOutput(text string) output {
	o := output{results: map[string]string{}}
	var current string
	for _, match := range item.FindAllStringSubmatch(text, -1) {
		switch next, result, ended, printed := match[1], match[2], match[3], match[4]; {
		case next != "":
			current = next
		case result != "":
			o.results[ended] = result
		default:
			m := message{current, sourcePath.ReplaceAllString(strings.Join(strings.Fields(printed), " "), "$1")}
			if named := asserter.FindStringSubmatch(m.text); named != nil {
				m.test = named[1]
			}
			// etcd's framework reports a timeout so. After a later panic, Go would print no result for the test.
			if strings.Contains(m.text, "---> Test failed: ") {
				o.results[m.test] = "FAIL"
			}
			o.messages = append(o.messages, m)
		}
	}
	return o
}
