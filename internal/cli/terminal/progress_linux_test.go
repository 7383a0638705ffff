package terminal

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/internal/testkit/terminaltest"
)

// TestProgress: the line appears after a while, fits the terminal, and is removed at the end.
func TestProgress(t *testing.T) {
	keyboard, terminal := terminaltest.Open(t)
	if err := unix.IoctlSetWinsize(int(terminal.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Col: 20, Row: 24}); err != nil {
		t.Fatal(err)
	}
	t.Setenv("TERM", "xterm")
	synctest.Test(t, func(t *testing.T) {
		p := NewProgress(terminal)
		p.Set("quick")
		time.Sleep(progressDelay / 2)
		p.End()
		p.Set("reading a path that is long")
		time.Sleep(2 * progressDelay)
		if _, err := p.Writer(terminal).Write([]byte("found\n")); err != nil {
			t.Error(err)
		}
		time.Sleep(2 * progressRefresh)
		p.End()
	})
	if _, err := terminal.WriteString("end"); err != nil {
		t.Fatal(err)
	}
	var screen strings.Builder
	part := make([]byte, 4096)
	for !strings.HasSuffix(screen.String(), "end") {
		n, err := keyboard.Read(part)
		if err != nil {
			t.Fatal(err)
		}
		screen.Write(part[:n])
	}
	const clear = "\r\x1b[K"
	text := screen.String()
	if strings.Contains(text, "quick") || !strings.HasPrefix(text, clear+"reading a path that") || !strings.Contains(text, clear+"found\r\n"+clear+"reading") || !strings.HasSuffix(text, clear+"end") {
		t.Errorf("the terminal got %q", text)
	}
	for line := range strings.SplitSeq(text, clear) {
		if len(line) >= 20 {
			t.Errorf("%q is wider than the terminal", line)
		}
	}
	file, err := os.Create(t.TempDir() + "/log")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if p := NewProgress(file); p.Screen != nil {
		t.Error("a file gets progress")
	}
}
