package main

import (
	"regexp"
	"strings"
)

var (
	// runningTests matches the list of tests that follows the panic of a timeout. It omits paused tests.
	runningTests = regexp.MustCompile(`(?m)^\trunning tests:\n((?:\t\t.+\n)+)`)
	// ownFrame matches a line of this module in a stack.
	ownFrame = regexp.MustCompile(`(?m)^\tholdfast/(?:\S+/)?(\S+\.go:\d+)`)
)

// hungTests returns a line for each test that ran when its package timed out, with the place where it waited.
// output has the panic and the stacks. These are so long that a CI system may cut them off.
func hungTests(output string) (lines []string) {
	list := runningTests.FindStringSubmatch(output)
	if list == nil {
		return nil
	}
	for entry := range strings.Lines(list[1]) {
		entry = strings.TrimSpace(entry) // such as "TestA/case (29m3s)"
		test, _, _ := strings.Cut(entry, " ")
		line := "still running: " + entry
		if frames := framesOf(test, output); len(frames) > 0 {
			line += " at " + strings.Join(frames, " < ")
		}
		lines = append(lines, line)
	}
	return lines
}

// framesOf returns the lines of this module in the stack of a test, innermost first. Stacks do not name subtests,
// so a subtest gets the first stack with a closure of its test.
func framesOf(test, output string) (frames []string) {
	function := "." + test + "("
	if parent, _, isSubtest := strings.Cut(test, "/"); isSubtest {
		function = "." + parent + ".func"
	}
	for stack := range strings.SplitSeq(output, "\n\n") {
		runs := strings.Contains(stack, "testing.tRunner(") && !strings.Contains(stack, "testing.(*T).Parallel(")
		if !runs || !strings.Contains(stack, function) {
			continue
		}
		for _, frame := range ownFrame.FindAllStringSubmatch(stack, -1) {
			frames = append(frames, frame[1])
		}
		break
	}
	return frames
}
