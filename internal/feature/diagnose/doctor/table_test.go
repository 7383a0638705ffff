package doctor

import (
	"encoding/json"
	"flag"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"holdfast/internal/testkit/servertest"
)

var rewrite = flag.Bool("rewrite", false, "rewrite files that are made from the code")

// TestDocumentIsCurrent checks that the generated page matches the table (Y2).
func TestDocumentIsCurrent(t *testing.T) {
	t.Parallel()
	const path = "../../../../docs/operations/findings.md"
	if *rewrite {
		if err := os.WriteFile(path, []byte(document()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(path)
	if err != nil || string(got) != document() {
		t.Errorf("%s is not what the table says (%v); run go test ./internal/feature/diagnose/doctor -run TestDocumentIsCurrent -rewrite", path, err)
	}
}

func TestTable(t *testing.T) {
	t.Parallel()
	name := regexp.MustCompile(`^[a-z]+(-[a-z]+)*$`)
	seen := map[string]bool{}
	for _, c := range conditions {
		if !name.MatchString(c.id) || seen[c.id] {
			t.Errorf("the id %q is no name, or stands there twice", c.id)
		}
		seen[c.id] = true
		if c.severity != Warning && c.severity != Error {
			t.Errorf("%s: severity %d", c.id, c.severity)
		}
		for _, text := range []string{c.sentence, c.advice} {
			if text != onlyTheManual && !strings.HasSuffix(text, ".") && !strings.HasSuffix(text, "}") {
				t.Errorf("%s: this does not end as a sentence does: %s", c.id, text)
			}
		}
	}
}

// A condition hides only conditions of the table that are no more severe, so hiding never lowers an exit code.
func TestHiding(t *testing.T) {
	t.Parallel()
	one, other := &member{id: 1}, &member{id: 2}
	for _, c := range conditions {
		if c.hides == nil {
			continue
		}
		for _, id := range c.hides.ids {
			r := &findingList{}
			r.add(id, one)
			r.add(id, other)
			r.add(c.id, one)
			shown := r.shown()
			if hidden := conditions[(*r)[0].row]; hidden.severity > c.severity {
				t.Errorf("the warning %s hides the error %s", c.id, id)
			}
			if kept := slices.ContainsFunc(shown, func(f finding) bool { return f.subject == other }); kept !=
				c.hides.sameMember || len(shown) > 2 {
				t.Errorf("%s and %s leave %v", c.id, id, shown)
			}
		}
	}
}

// TestSections: every condition has one section of the manual, and the sections name no other ids.
func TestSections(t *testing.T) {
	t.Parallel()
	uses := map[string]int{}
	for _, s := range sections {
		for _, id := range s.ids {
			uses[id]++
		}
	}
	for _, c := range conditions {
		if uses[c.id] != 1 {
			t.Errorf("sections.go has %s %d times, not once", c.id, uses[c.id])
		}
		delete(uses, c.id)
	}
	if len(uses) > 0 {
		t.Errorf("sections.go has ids of no condition: %v", uses)
	}
}

// TestOrder checks Y4: errors before warnings, and then the order of the table.
func TestOrder(t *testing.T) {
	t.Parallel()
	r := &findingList{}
	r.add("two-stores", nil, "path", "p", "stores", "a and b", "current", "a")
	r.add("many-leases", nil, "leases", "3")
	r.add("no-directory", nil, "path", "p")
	r.add("root-without-password", nil)
	r.add("root-without-password", nil)
	var order []string
	for _, f := range inWords(r) {
		order = append(order, f.ID)
	}
	if got := strings.Join(order, " "); got != "root-without-password no-directory many-leases two-stores" {
		t.Errorf("the order is %s", got)
	}
	if ExitCode(inWords(r)) != 2 || ExitCode(inWords(r)[2:]) != 1 || ExitCode(nil) != 0 {
		t.Error("the codes are wrong")
	}
}

// TestCommand checks the output of the binary in its formats, and its exit code.
func TestCommand(t *testing.T) {
	t.Parallel()
	s := servertest.Start(t)
	type answer struct {
		Findings         []told
		Errors, Warnings int
	}
	ask := func(code int, args ...string) (a answer) {
		t.Helper()
		r := servertest.Run(t, "", append([]string{"doctor", "--write-out=json"}, args...)...)
		if err := json.Unmarshal([]byte(r.Stdout), &a); err != nil || r.Code != code || r.Stderr != "" {
			t.Errorf("doctor %v: code %d, %v\n%s%s", args, r.Code, err, r.Stdout, r.Stderr)
		}
		return a
	}
	if a := ask(0, "--endpoints", s.Endpoint()); len(a.Findings) != 0 {
		t.Errorf("a member that is well has these findings: %+v", a)
	}
	if a := ask(1, "--data-dir", s.DataDir()); a.Warnings != 1 || a.Findings[0].ID != "directory-in-use" || a.Findings[0].Severity != "warning" {
		t.Errorf("the data directory of a running member: %+v", a)
	}
	s.Stop()
	if a := ask(2, "--endpoints", s.Endpoint()); a.Errors != 2 || a.Findings[0].ID != "no-endpoint-answers" {
		t.Errorf("a member that is stopped: %+v", a)
	}
	if r := servertest.Run(t, "", "doctor", "--write-out=table", "--endpoints", s.Endpoint()); r.Code != 2 || !strings.Contains(r.Stdout, "│ error    │ no-endpoint-answers │") {
		t.Errorf("as a table: code %d\n%s%s", r.Code, r.Stdout, r.Stderr)
	}
	r := servertest.Run(t, "", "doctor", "--data-dir", s.DataDir())
	if r.Code != 0 || r.Stdout != "Nothing is wrong.\n" {
		t.Errorf("a data directory that is whole: code %d\n%s%s", r.Code, r.Stdout, r.Stderr)
	}
	for _, wrong := range [][]string{{"--data-dir=x", "--endpoints=y"}, {"x"}, {"--write-out=fields"}} {
		if r := servertest.Run(t, "", append([]string{"doctor"}, wrong...)...); r.Code != 128 || r.Stderr == "" {
			t.Errorf("doctor %v: code %d\n%s", wrong, r.Code, r.Stderr)
		}
	}
}

// told is a finding in the JSON output.
type told struct{ ID, Severity, Sentence, Advice string }

// TestCommandsInAdvice checks that the commands in an advice can be typed: they have the flags to
// reach the cluster, and paths are quoted.
func TestCommandsInAdvice(t *testing.T) {
	t.Parallel()
	r := &findingList{}
	r.add("upgrade-unfinished", nil, "version", "1", "supported", "2")
	r.add("quarantined", nil, "endpoint", "https://b:2379", "name", "", "other", "https://b:2379")
	r.add("etcd-directory", nil, "path", "/the data")
	flags := []string{"--endpoints=https://a:2379,https://b:2379", "--cacert=my ca.crt"}
	found := renderer{connectionFlags: flags}.writeAll(r)
	for i, want := range []string{
		`"holdfast member repair --endpoints=https://b:2379 --cacert='my ca.crt'"`,
		`"holdfast import '/the data' --data-dir='/the data.holdfast'"`,
		`"holdfast upgrade finish --endpoints=https://a:2379,https://b:2379 --cacert='my ca.crt'"`,
	} {
		if !strings.Contains(found[i].Advice, want) {
			t.Errorf("%q lacks %s", found[i].Advice, want)
		}
	}
}
