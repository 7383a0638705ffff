package e2e

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/internal/config"
	"holdfast/internal/testkit/launch"
	"holdfast/internal/testkit/servertest"
)

// block is a fenced block of commands of a page.
type block struct {
	page   string
	line   int
	text   string
	parsed bool     // its commands need other programs or a person, so they are checked, but not run
	on     []string // the addresses of the machines that run it, one after the other
}

// These comments of a page steer the tests; the rendered page does not show them. onlyParsed before a block means that its
// commands are checked, but not run. Commands after testBegins run between the blocks, such as a Ctrl-C. afterBegins names
// a page whose commands run first.
const (
	onlyParsed  = "<!-- only parsed -->"
	testBegins  = "<!-- test: "
	afterBegins = "<!-- after: "
)

// machines maps the first line of a block to the machines that run it. Hidden commands run where the block before them ran.
var machines = map[string][]string{
	"# on 10.0.0.1":     {"10.0.0.1"},
	"# on 10.0.0.9":     {"10.0.0.9"},
	"# on each machine": {"10.0.0.1", "10.0.0.2", "10.0.0.3"},
}

// blocksOf are the blocks of a page, those of its comments among them.
func blocksOf(t *testing.T, page string) (blocks []block) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repository, page))
	if err != nil {
		t.Fatal(err)
	}
	var open *block
	var on []string
	parsed := false
	for i, line := range strings.Split(string(text), "\n") {
		hidden, isTest := strings.CutPrefix(strings.TrimSuffix(line, " -->"), testBegins)
		earlier, isAfter := strings.CutPrefix(strings.TrimSuffix(line, " -->"), afterBegins)
		switch {
		case open != nil && line == "```":
			first, _, _ := strings.Cut(open.text, "\n")
			first, _, _ = strings.Cut(first, ",")
			if !open.parsed {
				on = machines[first]
			}
			open.on = on
			blocks, open = append(blocks, *open), nil
		case open != nil:
			open.text += line + "\n"
		case line == "```sh":
			open, parsed = &block{page: page, line: i + 2, parsed: parsed}, false
		case line == onlyParsed:
			parsed = true
		case isTest:
			blocks = append(blocks, block{page: page, line: i + 1, text: strings.ReplaceAll(hidden, "; ", "\n") + "\n", on: on})
		case isAfter:
			blocks = append(blocks, blocksOf(t, filepath.Join(filepath.Dir(page), earlier))...)
		}
	}
	if open != nil {
		t.Fatalf("%s:%d: the block does not end", page, open.line)
	}
	return blocks
}

// pages are the pages for operators and users that are written by hand, from the root of the repository.
func pages(t *testing.T) []string {
	t.Helper()
	all := []string{"README.md"}
	for _, pattern := range []string{"docs/*.md", "docs/operations/*.md"} {
		found, err := fs.Glob(os.DirFS(repository), pattern)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, found...)
	}
	generated := []string{"docs/commands.md", "docs/configuration.md", "docs/operations/findings.md"}
	return slices.DeleteFunc(all, func(page string) bool { return slices.Contains(generated, page) })
}

// namespaces are the arguments of unshare for a shell with a network and mounts of its own, whose processes all end with it.
var namespaces = []string{"--map-root-user", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"}

// TestDocsRunIntegration runs the commands of each page as a reader types them. testdata/docs/harness.sh provides the machines.
func TestDocsRunIntegration(t *testing.T) {
	t.Parallel()
	if out, err := exec.Command("unshare", append(namespaces, "ip", "link", "add", "name", "lan", "type", "bridge")...).CombinedOutput(); err != nil {
		t.Skipf("it needs user namespaces and ip: apt install iproute2 (%v: %s)", err, out)
	}
	for _, page := range pages(t) {
		blocks := slices.DeleteFunc(blocksOf(t, page), func(b block) bool { return b.parsed })
		if len(blocks) == 0 {
			continue
		}
		t.Run(strings.TrimSuffix(filepath.Base(page), ".md"), func(t *testing.T) {
			t.Parallel()
			if _, err := exec.LookPath("etcd"); err != nil && page == "docs/migration.md" {
				t.Skip(launch.NeedsDebianEtcd)
			}
			output := runBlocks(t, blocks)
			// "# says: TEXT" after a command is a part of what its block prints.
			for _, b := range blocks {
				_, printed, _ := strings.Cut(output, b.heading())
				printed, _, _ = strings.Cut(printed, "\n== ")
				for _, m := range regexp.MustCompile(`(?m)# says: (.*)$`).FindAllStringSubmatch(b.text, -1) {
					if !strings.Contains(printed, m[1]) {
						t.Errorf("%s:%d did not say %q:\n%s", b.page, b.line, m[1], printed)
					}
				}
			}
		})
	}
}

// heading precedes the output of a block.
func (b block) heading() string { return fmt.Sprintf("\n== %s:%d ==", b.page, b.line) }

// runBlocks runs blocks in one shell, in an empty directory, and returns what they print.
func runBlocks(t *testing.T, blocks []block) string {
	script := ". $REPOSITORY/test/e2e/testdata/docs/harness.sh\nip link set lo up\n"
	for _, b := range blocks {
		script += "echo '" + b.heading() + "'\n"
		if b.on == nil {
			script += strings.ReplaceAll(b.text, "./bin/holdfast", "holdfast")
		}
		for _, address := range b.on {
			script += fmt.Sprintf("on %s '%s'\n", address, strings.ReplaceAll(b.text, "'", `'\''`))
		}
	}
	dir := t.TempDir()
	bin := filepath.Join(dir, "bin")
	if err := os.Mkdir(bin, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(servertest.Binary(t), filepath.Join(bin, "holdfast")); err != nil {
		t.Fatal(err)
	}
	root, err := filepath.Abs(repository)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	shell := exec.CommandContext(ctx, "unshare", append(namespaces, "bash", "-c", script)...)
	shell.Dir = dir
	shell.Env = []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "HOME=" + dir, "TOP=" + dir, "REPOSITORY=" + root,
		"HOLDFAST_BCRYPT_COST=4", "HOLDFASTCTL_DIAL_TIMEOUT=1m", "HOLDFASTCTL_COMMAND_TIMEOUT=1m"} // for a busy machine
	shell.WaitDelay = 10 * time.Second
	output, err := shell.CombinedOutput()
	if err != nil {
		logs := exec.Command("sh", "-c", "tail -n 8 *.log */home/*.log | cut -c 1-400")
		logs.Dir = dir
		ends, _ := logs.Output()
		t.Fatalf("%v\n%s\n%s", err, output, ends)
	}
	return string(output)
}

// commandLines returns the commands of a block that call holdfast, as words, without placeholders.
func commandLines(b block) (lines [][]string) {
	text := strings.ReplaceAll(b.text, "\\\n", " ")
	for _, line := range strings.Split(text, "\n") {
		line, _, _ = strings.Cut(line, " #")
		words := strings.Fields(line)
		i := slices.IndexFunc(words, func(w string) bool { return w == "holdfast" || w == "./bin/holdfast" })
		if i < 0 || strings.HasPrefix(line, "#") || i > 0 && words[0] == "docker" && words[1] != "run" {
			continue
		}
		if i > 0 && !slices.Contains([]string{"--", "|", "&&", "sudo"}, words[i-1]) && !strings.Contains(words[i-1], "=") {
			continue // a name, not a call
		}
		var call []string
		for _, w := range words[i+1:] {
			if w == "&" || w == "|" || w == ">" || w == "--" || strings.HasPrefix(w, "<<") || w == "&&" {
				break
			}
			if w != "..." {
				call = append(call, strings.Trim(w, `"'`))
			}
		}
		lines = append(lines, call)
	}
	return lines
}

// helps caches the help texts of commands.
var helps = map[string]string{}

func helpOf(t *testing.T, words ...string) string {
	t.Helper()
	name := strings.Join(words, " ")
	if helps[name] == "" {
		r := servertest.Run(t, "", append(slices.Clone(words), "--help")...)
		if r.Code != 0 {
			t.Fatalf("holdfast %s --help: %d %s", name, r.Code, r.Stderr)
		}
		helps[name] = r.Stdout + r.Stderr
	}
	return helps[name]
}

// checkLine checks one command line of a page: its commands, flags and settings exist.
func checkLine(t *testing.T, where string, words []string) {
	t.Helper()
	if len(words) == 0 || words[0] == "serve" || strings.HasPrefix(words[0], "--") && words[0] != "--help" {
		var flags []string
		whole := true
		for _, w := range words {
			if !strings.HasPrefix(w, "--") || w == "--help" {
				continue
			}
			flags = append(flags, w)
			whole = whole && !strings.ContainsAny(w, "$") && !strings.Contains(w, "...")
			if name, _, _ := strings.Cut(w, "="); !regexp.MustCompile(regexp.QuoteMeta(name) + `\b`).MatchString(helpOf(t, "serve")) {
				t.Errorf("%s: serve has no %s", where, name)
			}
		}
		if _, _, err := config.Parse("holdfast", flags, nil, os.ReadFile); err != nil && whole {
			t.Errorf("%s: %v", where, err)
		}
		return
	}
	path := []string{}
	for _, w := range words {
		help := helpOf(t, path...)
		if !strings.Contains(help, "[command]") {
			break
		}
		if strings.HasPrefix(w, "-") {
			break
		}
		if !regexp.MustCompile(`(?m)^  ` + regexp.QuoteMeta(w) + ` `).MatchString(help) {
			if usage := "holdfast " + strings.Join(path, " "); strings.Contains(help, usage+" <") || strings.Contains(help, usage+" [directory") {
				break // it takes arguments as well as commands
			}
			t.Errorf("%s: there is no command %q in \"holdfast %s\"", where, w, strings.Join(path, " "))
			return
		}
		path = append(path, w)
	}
	help := helpOf(t, path...)
	if strings.Contains(help, `"holdfast options"`) {
		help += servertest.Run(t, "", "options").Stdout
	}
	for _, w := range words[len(path):] {
		name, _, _ := strings.Cut(w, "=")
		if strings.HasPrefix(w, "-") && len(w) > 1 && !regexp.MustCompile(`(^|[\s,])`+regexp.QuoteMeta(name)+`\b`).MatchString(help) {
			t.Errorf("%s: \"holdfast %s\" has no flag %s", where, strings.Join(path, " "), name)
		}
	}
}

// TestDocsCommandsIntegration: every command and flag of holdfast that a page shows exists, even if the page's commands cannot run here.
func TestDocsCommandsIntegration(t *testing.T) {
	t.Parallel()
	n := 0
	for _, page := range pages(t) {
		for _, b := range blocksOf(t, page) {
			for _, words := range commandLines(b) {
				checkLine(t, fmt.Sprintf("%s:%d", b.page, b.line), words)
				n++
			}
		}
	}
	if n < 80 {
		t.Errorf("only %d commands were found", n)
	}
}

// TestDocsLinks: linked pages exist, and every page is linked.
func TestDocsLinks(t *testing.T) {
	t.Parallel()
	linked := map[string]bool{}
	for _, page := range pages(t) {
		text, err := os.ReadFile(filepath.Join(repository, page))
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`\]\(([^)#]+)(?:#[^)]*)?\)`).FindAllStringSubmatch(string(text), -1) {
			if strings.Contains(m[1], "://") {
				continue
			}
			target := filepath.Join(filepath.Dir(page), m[1])
			linked[target] = true
			if _, err := os.Stat(filepath.Join(repository, target)); err != nil {
				t.Errorf("%s links to %s: %v", page, m[1], err)
			}
		}
	}
	for _, page := range pages(t) {
		if !linked[page] && page != "README.md" {
			t.Errorf("no page links to %s", page)
		}
	}
}
