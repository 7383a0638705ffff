package cmdline

import "testing"

func TestTroffEscape(t *testing.T) {
	if got := troffEscape(".a\n'b\n\\c-d"); got != "\\&.a\n\\&'b\n\\ec\\-d" {
		t.Errorf("the text became %q", got)
	}
}
