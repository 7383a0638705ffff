package terminal

import (
	"os"
	"testing"
)

func TestTerms(t *testing.T) {
	for piped, shown := range map[string]string{
		"the line 3cbabec51ba49211: it has no usable base":       "the timeline 3cbabec51ba49211: it has no usable base backup",
		`writes that line, run "holdfast key retire PLACE/LINE"`: `writes that timeline, run "holdfast key retire PLACE/TIMELINE"`,
		`"a \" machine version" needs machine version 5`:         `"a \" machine version" needs cluster format version 5`,
		"with 1 keys, not 11 keys":                               "with 1 key, not 11 keys",
		`/base/line: the line must be "name`:                     `/base/line: the line must be "name`,
	} {
		if got := (Screen{Terminal: true}).Terms(piped); got != shown {
			t.Errorf("a terminal gets %q, want %q", got, shown)
		}
		if got := (Screen{}).Terms(piped); got != piped {
			t.Errorf("a pipe gets %q, want %q", got, piped)
		}
	}
}

func TestTermsSpareArguments(t *testing.T) {
	defer func(before []string) { os.Args = before }(os.Args)
	os.Args = []string{"holdfast", "restore", "my new baseline"}
	if got := (Screen{Terminal: true}).Terms("open my new baseline"); got != "open my new baseline" {
		t.Errorf("a terminal gets %q", got)
	}
}
