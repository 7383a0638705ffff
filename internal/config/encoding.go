package config

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"holdfast/internal/lib/charset"
)

// maxFileBytes limits the size of a configuration file. etcd's sample file has 5 kB.
const maxFileBytes = 4 << 20

// decodeText returns the content of a configuration file as UTF-8 without a byte-order mark. The
// file may also be UTF-16, which some editors on Windows write. Any other encoding is refused with
// the line number, so that no value is misread.
func decodeText(content []byte) (string, error) {
	if len(content) > maxFileBytes {
		return "", fileError(0, "the file has %d bytes, but may have %d: is it the right one?", len(content), maxFileBytes)
	}
	text := string(charset.Decode(content))
	return text, checkCharacters(text)
}

// checkCharacters refuses characters that YAML does not allow. Unlike the parser's error, it names the line.
func checkCharacters(text string) error {
	at := strings.IndexFunc(text, func(r rune) bool {
		return r == utf8.RuneError || r == '\uFEFF' || unicode.IsControl(r) && !strings.ContainsRune("\t\r\n\u0085", r)
	})
	if at < 0 {
		return nil
	}
	return fileError(1+strings.Count(text[:at], "\n"),
		"there is a control character, or one that is not UTF-8: remove it, or save the file as UTF-8")
}
