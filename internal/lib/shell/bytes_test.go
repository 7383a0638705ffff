package shell

import "testing"

// A quoted word keeps bytes that are not UTF-8, so that it can be pasted from a terminal.
func TestQuoteKeepsBytes(t *testing.T) {
	for word, want := range map[string]string{"a\n\xff": `$'a\012\377'`, "\xffä": `$'\377ä'`} {
		if got := Quote(word); got != want {
			t.Errorf("%q becomes %s, not %s", word, got, want)
		}
	}
}
