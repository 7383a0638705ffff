// Command summary reads the output of "go test -json". For each package that ends, it prints what go
// test prints without -json. Unlike go test, it does not wait for the packages before it.
//
// It also appends a line for each test to the file that its argument names, from which
// the program suites makes its report. Tabs separate the columns: pass, fail or skip; the seconds; the
// package and the test; the reason for a skip, or the first and last messages of a failed test.
package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"regexp"
	"slices"
	"strings"
)

// options say how go test was called.
type options struct {
	verbose bool   // all output is printed as it arrives
	short   bool   // skips get no row, because other suites run those tests
	pattern string // of -run
}

// missesTests reports whether the pattern has matched nothing in a package, as after a test was renamed or moved. go test
// succeeds then.
func (o options) missesTests(events []event) bool {
	return o.pattern != "" && !slices.ContainsFunc(events, func(e event) bool { return e.Test != "" })
}

// word matches the literal parts of a pattern. Each must be in the name of some test that has run, so that one renamed
// test among several is noticed too.
var word = regexp.MustCompile(`[\w-]+`)

func main() {
	var o options
	flag.BoolVar(&o.verbose, "v", false, "go test has -v")
	flag.BoolVar(&o.short, "short", false, "go test has -short")
	flag.StringVar(&o.pattern, "run", "", "the pattern of go test")
	if flag.Parse(); flag.NArg() != 1 {
		log.Fatal("usage: go test -json | summary [FLAG...] FILE")
	}
	results, err := os.OpenFile(flag.Arg(0), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err == nil {
		err = o.summarize(os.Stdin, os.Stdout, results)
	}
	if err != nil {
		log.Fatal(err)
	}
}

// event is a line of "go test -json".
type event struct {
	Action, Package, Test, Output, FailedBuild string
	Elapsed                                    float64
}

func (o options) summarize(in io.Reader, out, results io.Writer) error {
	packages := map[string][]event{}
	unseen := word.FindAllString(o.pattern, -1)
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, 1<<26)
	atEnd := out
	if o.verbose {
		atEnd = io.Discard
	}
	for lines.Scan() {
		var e event
		switch err := json.Unmarshal(lines.Bytes(), &e); {
		case err != nil:
			fmt.Fprintln(out, lines.Text())
		case e.Action == "build-output":
			fmt.Fprint(out, e.Output)
		case e.Test == "" && isResult(e.Action):
			o.report(e, packages[e.Package], atEnd, results)
			delete(packages, e.Package)
		default:
			if o.verbose && !progress.MatchString(e.Output) {
				fmt.Fprint(out, e.Output)
			}
			packages[e.Package] = append(packages[e.Package], e)
			unseen = slices.DeleteFunc(unseen, func(part string) bool { return strings.Contains(e.Test, part) })
		}
	}
	for _, part := range unseen {
		fmt.Fprintf(results, "fail\t0\t-run\tno test with %s in its name has run\n", part)
	}
	return lines.Err()
}

func isResult(action string) bool { return action == "pass" || action == "fail" || action == "skip" }

var (
	// progress matches the lines that only say which test runs.
	progress = regexp.MustCompile(`^=== (RUN|PAUSE|CONT|NAME) `)
	// message matches the first line of a message of a test, or of a crash.
	message = regexp.MustCompile(`^(?:\s+[\w.]+\.go:\d+: (.*)|((?:panic|fatal error): .*))`)
	// access matches one side of a data race, up to the first line of this module in its stack.
	access = regexp.MustCompile(`(?m)^([\w ]+) at 0x\w+ by .*\n(?:.+\n)*? +holdfast/(\S+\.go:\d+)`)
)

// report prints a package that has ended. Of a failed one, it prints the output of all tests that
// have failed or have not ended.
func (o options) report(end event, events []event, out, results io.Writer) {
	// A package may run a test more than once, so the events are assigned to runs.
	type run struct {
		result   string
		messages []string // their first lines
		text     strings.Builder
	}
	var text, rows strings.Builder
	var runs []*run
	name := strings.TrimPrefix(end.Package, "holdfast/")
	var failed []string
	current, own := map[string]*run{}, &run{}
	for _, e := range events {
		if e.Test != "" && (e.Action == "run" || current[e.Test] == nil) {
			current[e.Test] = &run{}
			runs = append(runs, current[e.Test])
		}
		r := cmp.Or(current[e.Test], own)
		switch {
		case isResult(e.Action):
			r.result = e.Action
			if e.Action == "fail" {
				bySubtest := slices.ContainsFunc(failed, func(test string) bool { return strings.HasPrefix(test, e.Test+"/") })
				if failed = append(failed, e.Test); bySubtest && len(r.messages) == 0 {
					continue // the subtest has its row
				}
			}
			if e.Action == "skip" && o.short {
				continue
			}
			var said []string
			if e.Action == "fail" {
				// The cause is the first error, or a fatal one after lines of the test's log.
				if said = r.messages; len(said) > 6 {
					said = slices.Concat(said[:3], said[len(said)-3:])
				}
			} else if e.Action == "skip" {
				said = r.messages[max(len(r.messages)-1, 0):]
			}
			fmt.Fprintf(&rows, "%s\t%.0f\t%s %s\t%s\n", e.Action, e.Elapsed, name, e.Test, strings.Join(said, "\t"))
		case e.Action == "output" && !progress.MatchString(e.Output):
			r.text.WriteString(e.Output)
			if m := message.FindStringSubmatch(e.Output); m != nil {
				r.messages = append(r.messages, strings.ReplaceAll(m[1]+m[2], "\t", " "))
			}
		}
	}
	if end.Action != "fail" && o.missesTests(events) {
		fmt.Fprintf(&rows, "fail\t0\t%s\tno test matches %s\n", name, o.pattern)
	}
	switch end.Action {
	case "pass":
		for line := range strings.Lines(own.text.String()) {
			if strings.HasPrefix(line, "ok  \t") {
				text.WriteString(line)
			}
		}
	case "fail":
		messages := own.messages
		for _, r := range runs {
			// The report of a race goes to whichever test has written last.
			if r.result == "fail" || r.result == "" || strings.Contains(r.text.String(), "WARNING: DATA RACE") {
				text.WriteString(r.text.String())
			}
			if sides := access.FindAllStringSubmatch(r.text.String(), 2); len(sides) == 2 {
				fmt.Fprintf(&rows, "fail\t0\t%s\tdata race: %s at %s, %s at %s\n", name, sides[0][1], sides[0][2], sides[1][1], sides[1][2])
			}
			if r.result == "" {
				messages = append(messages, r.messages...)
			}
		}
		text.WriteString(own.text.String())
		if hung := hungTests(text.String()); len(failed) == 0 || len(hung) > 0 {
			crashes := slices.DeleteFunc(messages, func(m string) bool { return !strings.HasPrefix(m, "panic: ") && !strings.HasPrefix(m, "fatal error: ") })
			crashes = append(crashes, hung...)
			if end.FailedBuild != "" {
				crashes = append(crashes, "it does not compile")
			}
			fmt.Fprintf(&rows, "fail\t%.0f\t%s\t%s\n", end.Elapsed, name, strings.Join(crashes, "\t"))
		}
	}
	// Stages may run at the same time, so each text is a single write.
	fmt.Fprint(out, text.String())
	fmt.Fprint(results, rows.String())
}
