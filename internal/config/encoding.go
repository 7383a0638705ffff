package config

import (
	"strings"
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
	text, err := charset.DecodeDocument(content)
	if err != nil {
		return "", fileError(0, "the file is UTF-16, but ends in the middle of a character: save it again, best as UTF-8")
	}
	return string(text), checkCharacters(string(text))
}

// checkCharacters refuses characters that YAML does not allow. The error names the line.
func checkCharacters(text string) error {
	line := 1
	for i, r := range text {
		switch {
		case r == '\n':
			line++
		case r == utf8.RuneError:
			return fileError(line, "there is a character that is not UTF-8; the file may have been saved in a code page such as Windows-1252: save it as UTF-8")
		case r == '\t' || r == '\r' && strings.HasPrefix(text[i+1:], "\n"):
		case r == '\r':
			line++
		case r == '\uFEFF':
			return fileError(line, "there is a byte-order mark in the middle of the file, as if two files had been joined: remove it")
		case r < ' ' || r >= 0x7F && r < 0xA0 && r != 0x85 || r == 0xFFFE || r == 0xFFFF:
			return fileError(line, "there is the control character %U, which YAML does not allow: remove it", r)
		}
	}
	return nil
}
