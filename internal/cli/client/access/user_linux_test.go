package access

import (
	"bytes"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/testkit/terminaltest"
)

// A new password is typed twice. If the two differ or are empty, nothing is sent.
func TestNewPassword(t *testing.T) {
	for _, c := range []struct{ first, second, want, refusal string }{
		{"sesame\n", "sesame\n", "sesame", ""},
		{"sesame\n", "sesam\n", "", "given passwords are different"},
		{"\n", "\n", "", "empty password"},
	} {
		keyboard, tty := terminaltest.Open(t)
		typist := &turnTypist{keyboard: keyboard, types: []string{c.first, c.second}}
		cmd := &cobra.Command{}
		cmd.SetIn(tty)
		cmd.SetErr(typist)
		got, err := newPassword(cmd, "alice", true)
		if got != c.want || (err == nil) != (c.refusal == "") || err != nil && err.Error() != c.refusal {
			t.Errorf("%q and %q make %q, %v", c.first, c.second, got, err)
		}
		if !strings.HasPrefix(typist.shown.String(), "Password of alice: \n") {
			t.Errorf("the prompts are %q", typist.shown.String())
		}
	}
	cmd := &cobra.Command{}
	cmd.SetErr(io.Discard)
	for typed, want := range map[string]string{"sesame\nsesame\n": "sesame", "sesame\r\nsesame": "sesame", "sesame\n": "", "": ""} { // without a terminal
		cmd.SetIn(strings.NewReader(typed))
		if got, err := newPassword(cmd, "alice", true); got != want || (cmdline.ExitCode(err) == cmdline.ExitBadArguments) != (want == "") {
			t.Errorf("%q makes %q, %v", typed, got, err)
		}
	}
	cmd.SetIn(strings.NewReader("sesame\n"))
	if got, err := newPassword(cmd, "alice", false); got != "sesame" || err != nil {
		t.Errorf("read %q, %v", got, err)
	}
}

// turnTypist answers each prompt with its next line.
type turnTypist struct {
	keyboard *os.File
	types    []string
	shown    bytes.Buffer
}

func (p *turnTypist) Write(b []byte) (int, error) {
	if len(p.types) > 0 && bytes.HasSuffix(b, []byte(": ")) {
		if _, err := p.keyboard.WriteString(p.types[0]); err != nil {
			return 0, err
		}
		p.types = p.types[1:]
	}
	return p.shown.Write(b)
}
