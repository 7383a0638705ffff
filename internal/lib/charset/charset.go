// Package charset reads text that may begin with a byte-order mark or be UTF-16, as PowerShell writes
// redirected output.
//
// Invariants:
//
//	X1  Text without a byte-order mark passes unchanged, whatever bytes it holds. Only DecodeDocument guesses.
//	X2  A read returns what is available, so that typed input arrives line by line.
//
// Use:
//
//	lines := bufio.NewReader(charset.NewReader(os.Stdin))
package charset

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// The byte-order marks.
const (
	bomUTF8         = "\uFEFF" // in UTF-8
	bomLittleEndian = "\xFF\xFE"
	bomBigEndian    = "\xFE\xFF"
)

// ErrTruncated means that text in UTF-16 ends within a character.
var ErrTruncated = errors.New("the text is UTF-16 and ends within a character: a part of it is missing")

// Decode returns content as UTF-8 without a byte-order mark.
func Decode(content []byte) ([]byte, error) {
	if !bytes.HasPrefix(content, []byte(bomLittleEndian)) && !bytes.HasPrefix(content, []byte(bomBigEndian)) {
		return bytes.TrimPrefix(content, []byte(bomUTF8)), nil
	}
	return io.ReadAll(NewReader(bytes.NewReader(content)))
}

// DecodeDocument is like Decode, for YAML or JSON, and also recognises UTF-16 without a byte-order mark. The first
// character of such a document is ASCII, so one of its two bytes is 0.
func DecodeDocument(content []byte) ([]byte, error) {
	switch {
	case len(content) < 2:
	case content[0] != 0 && content[1] == 0:
		content = append([]byte(bomLittleEndian), content...)
	case content[0] == 0 && content[1] != 0:
		content = append([]byte(bomBigEndian), content...)
	}
	return Decode(content)
}

// maxPasswordBytes limits a file with a password.
const maxPasswordBytes = 4096

// ReadPassword returns the text of a password file without its line end.
func ReadPassword(r io.Reader) (string, error) {
	text, err := io.ReadAll(io.LimitReader(NewReader(r), maxPasswordBytes+1))
	if err != nil {
		return "", err
	}
	if len(text) > maxPasswordBytes {
		return "", fmt.Errorf("the file is too long for a password: the limit is %d bytes", maxPasswordBytes)
	}
	return string(bytes.TrimRight(text, "\r\n")), nil
}

// NewReader returns a reader of the text in r, as UTF-8 without a byte-order mark.
func NewReader(r io.Reader) io.Reader { return &reader{in: bufio.NewReader(r)} }

type reader struct {
	in   *bufio.Reader
	text io.Reader // nil until the first Read, which may have to wait for typed input
}

// Read implements io.Reader. It converts UTF-16 to UTF-8 and passes other text on.
func (r *reader) Read(p []byte) (int, error) {
	if r.text == nil {
		r.text = r.in
		switch first, _ := r.in.Peek(1); string(first) { // other text must not wait for more bytes
		case bomUTF8[:1]:
			if mark, _ := r.in.Peek(len(bomUTF8)); string(mark) == bomUTF8 {
				_, _ = r.in.Discard(len(mark))
			}
		case bomLittleEndian[:1], bomBigEndian[:1]:
			if mark, _ := r.in.Peek(2); string(mark) == bomLittleEndian || string(mark) == bomBigEndian {
				r.text = transform.NewReader(r.in, wholeCharacters{unicode.UTF16(unicode.BigEndian, unicode.ExpectBOM).NewDecoder()})
			}
		}
	}
	return r.text.Read(p)
}

// wholeCharacters is a decoder that refuses a text that ends within a character, instead of replacing that character.
type wholeCharacters struct{ transform.Transformer }

// Transform implements transform.Transformer.
func (d wholeCharacters) Transform(dst, src []byte, atEOF bool) (written, read int, err error) {
	written, read, err = d.Transformer.Transform(dst, src, false)
	if atEOF && errors.Is(err, transform.ErrShortSrc) {
		err = ErrTruncated
	}
	return written, read, err
}
