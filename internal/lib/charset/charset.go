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
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"unicode/utf16"
	"unicode/utf8"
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
	in      *bufio.Reader
	bomRead bool
	order   binary.ByteOrder // of UTF-16; nil for text that is passed on as it is
	decoded []byte           // decoded, and not read yet
}

// Read implements io.Reader. It converts UTF-16 to UTF-8 and passes other text on. Once it has a character, it decodes
// more only while 4 bytes, the longest UTF-16 character, are buffered, so that it does not wait for typed input.
func (r *reader) Read(p []byte) (int, error) {
	if !r.bomRead {
		r.bomRead = true
		r.readBOM()
	}
	if r.order == nil {
		return r.in.Read(p)
	}
	if len(p) == 0 {
		return 0, nil
	}
	for len(r.decoded) < len(p) && (len(r.decoded) == 0 || r.in.Buffered() >= 4) {
		c, err := r.next()
		if err != nil {
			if len(r.decoded) > 0 {
				break // the next call meets it again
			}
			return 0, err
		}
		r.decoded = utf8.AppendRune(r.decoded, c)
	}
	n := copy(p, r.decoded)
	r.decoded = r.decoded[:copy(r.decoded, r.decoded[n:])]
	return n, nil
}

// readBOM consumes the byte-order mark, if any. It waits for more bytes only if the first one can begin a mark.
func (r *reader) readBOM() {
	first, _ := r.in.Peek(1)
	for _, mark := range []string{bomUTF8, bomLittleEndian, bomBigEndian} {
		if len(first) == 0 || first[0] != mark[0] {
			continue
		}
		if start, _ := r.in.Peek(len(mark)); string(start) != mark {
			continue
		}
		_, _ = r.in.Discard(len(mark))
		switch mark {
		case bomLittleEndian:
			r.order = binary.LittleEndian
		case bomBigEndian:
			r.order = binary.BigEndian
		}
		return
	}
}

// next decodes one UTF-16 character. An unpaired surrogate becomes U+FFFD.
func (r *reader) next() (rune, error) {
	unit, err := r.unit()
	if err != nil || !utf16.IsSurrogate(unit) {
		return unit, err
	}
	b, _ := r.in.Peek(2)
	if len(b) < 2 {
		return 0, ErrTruncated
	}
	c := utf16.DecodeRune(unit, rune(r.order.Uint16(b)))
	if c != utf8.RuneError {
		_, _ = r.in.Discard(2)
	}
	return c, nil
}

func (r *reader) unit() (rune, error) {
	var b [2]byte
	if _, err := io.ReadFull(r.in, b[:]); errors.Is(err, io.ErrUnexpectedEOF) {
		return 0, ErrTruncated
	} else if err != nil {
		return 0, err
	}
	return rune(r.order.Uint16(b[:])), nil
}
