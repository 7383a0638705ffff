package client

import (
	"strings"
	"testing"

	"github.com/olekukonko/tablewriter/pkg/twwidth"

	"holdfast/internal/testkit/servertest"
)

// top draws the picture again and again at a terminal, within its size, and prints it once elsewhere. Keys stay text.
// The test runs alone, because two pictures must be drawn within a second.
func TestTopIntegration(t *testing.T) {
	s := servertest.Start(t)
	for range 5 {
		if got := ask(s.Endpoint(), "put", "/hot/\x1b[2J\n", "value"); got.code != 0 {
			t.Fatal(got.stderr)
		}
	}
	once := ask(s.Endpoint(), "top", "--limit=3")
	if once.code != 0 || !strings.Contains(once.stdout, "  /hot/") || !strings.Contains(once.stdout, " Put key:\"/hot/\\x1b[2J\\n\" value_size:5") {
		t.Errorf("code %d:\n%s%s", once.code, once.stdout, once.stderr)
	}
	if got := ask(s.Endpoint(), "top", "-w=json", "--text"); !strings.Contains(got.stdout, `{"written":[{"key":"/hot/`) || strings.Count(got.stdout, "\n") != 1 {
		t.Errorf("as JSON: %s%s", got.stdout, got.stderr)
	}
	if again := ask(s.Endpoint(), "top"); strings.Contains(again.stdout, "Busiest") {
		t.Errorf("top lists its own calls:\n%s", again.stdout)
	}
	t.Setenv("TERM", "xterm")
	if quit := atTerminal(t, 60, "xq", "top", "--endpoints="+s.Endpoint()); quit.code != 0 {
		t.Errorf("after q: code %d:\n%q", quit.code, quit.text)
	}
	drawn := atTerminal(t, 60, "", "top", "--interval=100ms", "--command-timeout=1s", "--endpoints="+s.Endpoint())
	pictures := strings.Split(drawn.text, "\x1b[H")
	if drawn.code != 0 || len(pictures) < 3 || strings.Count(drawn.text, "\x1b[2J") != 1 {
		t.Fatalf("code %d, %d pictures:\n%q", drawn.code, len(pictures), drawn.text)
	}
	last := pictures[len(pictures)-1]
	if !strings.Contains(last, `/hot/\x1b[2J\x0a`) {
		t.Errorf("the key is missing:\n%q", last)
	}
	for line := range strings.Lines(strings.ReplaceAll(last, "\x1b[K", "")) {
		if twwidth.Width(strings.TrimRight(line, "\r\n")) > 60 {
			t.Errorf("wider than the terminal: %q", line)
		}
	}
}

// ls and du have headings at a terminal. Scripts get only the entries.
func TestHeadings(t *testing.T) {
	s := servertest.Start(t)
	for _, key := range []string{"/a/b", "/a/c", "/d/e"} {
		ask(s.Endpoint(), "put", key, "value")
	}
	for command, headings := range map[string][]string{"ls": {"SIZE  NAME\n"}, "du": {"SIZE  LARGEST PREFIXES\n", "SIZE  LARGEST KEYS\n"}} {
		shown, piped := atTerminal(t, 80, "", command, "/", "--endpoints="+s.Endpoint()).text, ask(s.Endpoint(), command, "/").stdout
		for _, heading := range headings {
			if strings.Count(shown, heading) != 1 || strings.Contains(piped, "SIZE") {
				t.Errorf("%s, heading %q:\n%s\nand in a pipe:\n%s", command, heading, shown, piped)
			}
		}
	}
}
