package client

import (
	"strings"
	"testing"

	"github.com/olekukonko/tablewriter/pkg/twwidth"

	"holdfast/internal/testkit/servertest"
)

// TestScreen checks the output that is special to terminals: tables that fit, colours, and ASCII
// frames if the locale has no Unicode.
func TestScreen(t *testing.T) {
	endpoint := "--endpoints=" + servertest.Start(t).Endpoint()
	t.Setenv("TERM", "xterm")
	t.Setenv("NO_COLOR", "")
	t.Setenv("LC_ALL", "C.UTF-8")
	widest := func(s shown) (columns int) {
		for line := range strings.Lines(s.text) {
			columns = max(columns, twwidth.Width(strings.TrimSuffix(line, "\n")))
		}
		return columns
	}
	long := strings.Repeat("a value of many words, ", 10) + "\x1b[2J\n"
	if s := atTerminal(t, 80, "", "put", "key", long, endpoint); s.text != "OK\n" {
		t.Fatalf("put says %q", s.text)
	}

	short := atTerminal(t, 80, "", "endpoint", "status", "-w", "table", endpoint)
	if widest(short) > 80 || !strings.Contains(short.text, "│") || !strings.Contains(short.text, " leader │") || strings.Contains(short.text, "QUOTA") {
		t.Errorf("the short form, %d columns wide:\n%s", widest(short), short.text)
	}
	wide := atTerminal(t, 100, "", "endpoint", "status", "-w", "table", "--wide", endpoint)
	if !strings.Contains(wide.text, "DOWNGRADE ENABLED") {
		t.Errorf("with --wide:\n%s", wide.text)
	}
	table := atTerminal(t, 80, "", "get", "key", "-w", "table", endpoint)
	if widest(table) > 80 || !strings.Contains(table.text, "many words,") || !strings.Contains(table.text, `\x1b[2J\x0a`) {
		t.Errorf("a long value, %d columns wide:\n%s", widest(table), table.text)
	}
	if s := atTerminal(t, 80, "", "endpoint", "health", endpoint); !strings.Contains(s.text, "is \x1b[32mhealthy\x1b[0m: ") {
		t.Errorf("health says %q", s.text)
	}
	if s := atTerminal(t, 80, "", "role", "add", "\x1b[2Jx", endpoint); strings.Contains(s.text, "\x1b") {
		t.Errorf("role add says %q", s.text)
	}
	if s := atTerminal(t, 80, "", "role", "list", "-w", "table", endpoint); strings.Contains(s.text, "\x1b") || !strings.Contains(s.text, `\x1b[2Jx`) {
		t.Errorf("role list says %q", s.text)
	}
	if s := atTerminal(t, 80, "", "get", endpoint); !strings.HasPrefix(s.text, "\x1b[31mError:\x1b[0m ") {
		t.Errorf("an error is %q", s.text)
	}
	for name, value := range map[string]string{"NO_COLOR": "1", "TERM": "dumb"} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(name, value)
			if s := atTerminal(t, 80, "", "endpoint", "health", endpoint); strings.Contains(s.text, "\x1b") || !strings.Contains(s.text, "is healthy: ") {
				t.Errorf("health says %q", s.text)
			}
		})
	}
	t.Setenv("LC_ALL", "C")
	if s := atTerminal(t, 80, "", "member", "list", "-w", "table", endpoint); widest(s) > 80 || !strings.Contains(s.text, "+--") || strings.ContainsFunc(s.text, func(r rune) bool { return r > '~' }) {
		t.Errorf("in a locale without Unicode:\n%s", s.text)
	}
}
