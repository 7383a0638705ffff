package terminal

import (
	"io"
	"strings"
	"testing"
)

// A password from a file or a pipe has no byte-order mark, and what follows its line stays for the command.
func TestPasswordLine(t *testing.T) {
	for input, want := range map[string][2]string{
		"a\nvalue":                       {"a", "value"},
		"p w":                            {"p w", ""},
		"\uFEFFpw\r\n\uFEFFvalue":        {"pw", "\uFEFFvalue"},
		"\xFF\xFEp\x00w\x00\r\x00\n\x00": {"pw", ""},
		"\xFE\xFF\x00p\x4E\x0A\x00\n":    {"p上", ""},
	} {
		stdin := strings.NewReader(input)
		password, err := ReadPasswordLine(stdin)
		if rest, _ := io.ReadAll(stdin); err != nil || password != want[0] || string(rest) != want[1] {
			t.Errorf("%q: got %q before %q, %v", input, password, rest, err)
		}
	}
	for _, input := range []string{"", "\x00p\x00w\x00\n", strings.Repeat("p", 5000)} {
		if password, err := ReadPasswordLine(strings.NewReader(input)); err == nil {
			t.Errorf("%.10q: got %.10q", input, password)
		}
	}
}
