// Package charset reads text that may begin with a byte-order mark, as editors and shells on Windows write it. After
// such a mark the text may be UTF-16. Text without a mark passes unchanged, whatever bytes it holds.
package charset

import (
	"bytes"
	"fmt"
	"io"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Decode returns content as UTF-8 without a byte-order mark.
func Decode(content []byte) []byte {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), content) // it replaces what it cannot decode
	return text
}

// NewReader is like Decode, for a stream. Its first read waits for three bytes, so it does not suit a terminal.
func NewReader(r io.Reader) io.Reader {
	return transform.NewReader(r, unicode.BOMOverride(transform.Nop))
}

// MaxPasswordBytes limits a password in a file or on standard input.
const MaxPasswordBytes = 4096

// ReadPassword returns the text of a password file without its line end.
func ReadPassword(r io.Reader) (string, error) {
	content, err := io.ReadAll(io.LimitReader(r, MaxPasswordBytes+1))
	if err != nil {
		return "", err
	}
	if len(content) > MaxPasswordBytes {
		return "", fmt.Errorf("it is too long for a password: the limit is %d bytes", MaxPasswordBytes)
	}
	return string(bytes.TrimRight(Decode(content), "\r\n")), nil
}
