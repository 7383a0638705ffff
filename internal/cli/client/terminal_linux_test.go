package client

import (
	"bytes"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/testkit/terminaltest"
)

// TestAskPassword types a password at a pseudo-terminal, which must not echo it.
func TestAskPassword(t *testing.T) {
	keyboard, tty := terminaltest.Open(t)

	// The echo is already off when the prompt appears, so text after the prompt is never echoed.
	prompted := promptTypist{keyboard: keyboard, types: "open sesame\n"}
	got, err := connect.AskPassword(tty, &prompted)
	if err != nil || got != "open sesame" {
		t.Fatalf("read %q, %v", got, err)
	}
	if !strings.HasPrefix(prompted.shown.String(), "Password: ") {
		t.Errorf("the prompt was %q", prompted.shown.String())
	}
	if _, err := tty.WriteString("end\n"); err != nil {
		t.Fatal(err)
	}
	screen := make([]byte, 100)
	n, err := keyboard.Read(screen)
	if err != nil || !bytes.HasPrefix(screen[:n], []byte("end")) {
		t.Errorf("the screen shows %q, %v", screen[:n], err)
	}
	after, err := unix.IoctlGetTermios(int(tty.Fd()), unix.TCGETS)
	if err != nil || after.Lflag&unix.ECHO == 0 {
		t.Errorf("typing stays hidden afterwards: %v", err)
	}
}

// promptTypist answers the first prompt.
type promptTypist struct {
	keyboard *os.File
	types    string
	shown    bytes.Buffer
}

func (p *promptTypist) Write(b []byte) (int, error) {
	if p.types != "" {
		if _, err := p.keyboard.WriteString(p.types); err != nil {
			return 0, err
		}
		p.types = ""
	}
	return p.shown.Write(b)
}

// TestPromptInterrupted: after an interrupt at the prompt, the echo is on again.
func TestPromptInterrupted(t *testing.T) {
	caught := make(chan os.Signal, 1) // the test itself must not end
	signal.Notify(caught, os.Interrupt)
	defer signal.Stop(caught)
	_, tty := terminaltest.Open(t)
	prompted := make(chan struct{})
	ended := make(chan error, 1)
	go func() {
		_, err := connect.AskPassword(tty, writerFunc(func(b []byte) (int, error) {
			if string(b) == "Password: " {
				close(prompted)
			}
			return len(b), nil
		}))
		ended <- err
	}()
	<-prompted
	if err := syscall.Kill(os.Getpid(), syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	select {
	case err := <-ended:
		if err == nil {
			t.Error("there is a password")
		}
	case <-time.After(time.Minute):
		t.Error("it goes on asking")
	}
	after, err := unix.IoctlGetTermios(int(tty.Fd()), unix.TCGETS)
	if err != nil || after.Lflag&unix.ECHO == 0 {
		t.Errorf("typing stays hidden afterwards: %v", err)
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

// shown is what a command has printed at a terminal.
type shown struct {
	code int
	text string // everything on the screen, including the echo of typed text
}

// atTerminal runs a holdfast command at a terminal with the given width. typed is the input.
func atTerminal(t *testing.T, width uint16, typed string, args ...string) shown {
	t.Helper()
	keyboard, tty := terminaltest.Open(t)
	if err := unix.IoctlSetWinsize(int(tty.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Col: width, Row: 24}); err != nil {
		t.Fatal(err)
	}
	const end = "-- the command has ended --"
	screen := make(chan string)
	go func() {
		var all []byte
		part := make([]byte, 4096)
		for !bytes.Contains(all, []byte(end)) {
			n, err := keyboard.Read(part)
			all = append(all, part[:n]...)
			if err != nil {
				break
			}
		}
		text, _, _ := strings.Cut(string(all), end)
		screen <- strings.ReplaceAll(text, "\r\n", "\n")
	}()
	if _, err := keyboard.WriteString(typed); err != nil {
		t.Fatal(err)
	}
	root := &cobra.Command{Use: "holdfast", SilenceUsage: true, SilenceErrors: true}
	AddTo(root, testVersion)
	backup, _, err := root.Find([]string{"backup"})
	if err != nil {
		t.Fatal(err)
	}
	backup.AddCommand(&cobra.Command{Use: "list", Run: func(*cobra.Command, []string) {}}) // as package admin does
	cmdline.RejectUnknownCommands(root)
	root.SetArgs(args)
	root.SetIn(tty)
	root.SetOut(tty)
	root.SetErr(tty)
	code := cmdline.ExitCode(root.Execute())
	if _, err := tty.WriteString(end); err != nil {
		t.Fatal(err)
	}
	return shown{code, <-screen}
}

// TestBackupOfMistypedCommand: a mistyped "backup list" causes a question instead of a new backup.
func TestBackupOfMistypedCommand(t *testing.T) {
	t.Chdir(t.TempDir())
	s := atTerminal(t, 80, "n\n", "backup", "lst", "--endpoints=127.0.0.1:1")
	if s.code != cmdline.ExitFailed || !strings.Contains(s.text, "did you mean list? Make a backup") || !strings.Contains(s.text, "nothing was done") || cmdline.Exists("lst") {
		t.Errorf("code %d, %q", s.code, s.text)
	}
}
