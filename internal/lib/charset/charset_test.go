package charset

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"
)

// toUTF16 returns text in UTF-16, with a byte-order mark.
func toUTF16(text string, bigEndian bool) string {
	var b strings.Builder
	for _, unit := range utf16.Encode([]rune("\uFEFF" + text)) {
		if bigEndian {
			b.Write([]byte{byte(unit >> 8), byte(unit)})
		} else {
			b.Write([]byte{byte(unit), byte(unit >> 8)})
		}
	}
	return b.String()
}

// TestDecode: the text is the same however it was saved, and what has no mark stays as it is, byte by byte.
func TestDecode(t *testing.T) {
	const text = "grüße 漢字 😀\r\n" + "end"
	for name, c := range map[string]struct{ saved, want string }{
		"plain":                   {text, text},
		"a mark":                  {"\uFEFF" + text, text},
		"a mark alone":            {"\uFEFF", ""},
		"UTF-16":                  {toUTF16(text, false), text},
		"UTF-16, big end first":   {toUTF16(text, true), text},
		"long UTF-16":             {toUTF16(strings.Repeat(text, 1000), false), strings.Repeat(text, 1000)},
		"empty":                   {"", ""},
		"a part of a mark":        {"\xEF\xBB", "\xEF\xBB"},
		"other bytes":             {"\x00\xFF\xFE\xEF\xBB\xBF\x80", "\x00\xFF\xFE\xEF\xBB\xBF\x80"},
		"half a pair in the text": {"\xFF\xFE\x3D\xD8a\x00", "\uFFFDa"},
	} {
		if got := Decode([]byte(c.saved)); string(got) != c.want {
			t.Errorf("%s: %.80q", name, got)
		}
		if got, err := io.ReadAll(NewReader(iotest.OneByteReader(strings.NewReader(c.saved)))); err != nil || string(got) != c.want {
			t.Errorf("%s, byte by byte: %.80q, %v", name, got, err)
		}
	}
}

func TestReadPassword(t *testing.T) {
	for _, file := range []string{"p w", "p w\n", "p w\r\n", "\uFEFFp w\r\n", "\xFF\xFEp\x00 \x00w\x00\r\x00\n\x00"} {
		if got, err := ReadPassword(strings.NewReader(file)); got != "p w" || err != nil {
			t.Errorf("%q: got %q, %v", file, got, err)
		}
	}
	if got, err := ReadPassword(strings.NewReader(strings.Repeat("p", MaxPasswordBytes+1))); err == nil {
		t.Errorf("got %.10q and no error", got)
	}
}
