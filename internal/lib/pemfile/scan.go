package pemfile

import (
	"bytes"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
	"unicode"
)

// The delimiters of a block and its label.
const (
	dashes      = "-----"
	beginMarker = dashes + "BEGIN "
	endMarker   = dashes + "END "
)

// blanks are allowed within the content of a block.
const blanks = " \t\n"

// maxLabel is the length of the longest label; a longer one is no label, and may be a secret.
const maxLabel = 32

// scanner splits a file into blocks. encoding/pem skips blocks that it cannot read, so it gets one block at a time.
type scanner struct {
	rest []byte
	line int // on which rest begins
}

// scan returns the blocks of a text. A block begins at the start of a line or right after another block.
func scan(text []byte) (blocks Blocks, err error) {
	s := scanner{rest: text, line: 1}
	for len(s.rest) > 0 {
		line, _, _ := bytes.Cut(s.rest, []byte("\n"))
		start := bytes.TrimLeftFunc(line, isBlank)
		switch {
		case bytes.HasPrefix(start, []byte(beginMarker)):
			s.rest = s.rest[len(line)-len(start):]
			b, err := s.block()
			if err != nil {
				return nil, err
			}
			blocks = append(blocks, b)
		case bytes.HasPrefix(start, []byte(endMarker)):
			return nil, fmt.Errorf("line %d ends a block whose first line is missing or mistyped", s.line)
		case isContent(start):
			return nil, fmt.Errorf("line %d looks like the content of a block, but the line that begins the block is missing or mistyped", s.line)
		default:
			s.skip(min(len(line)+1, len(s.rest)))
		}
	}
	return blocks, nil
}

// skip advances by n bytes.
func (s *scanner) skip(n int) {
	s.line += bytes.Count(s.rest[:n], []byte("\n"))
	s.rest = s.rest[n:]
}

// isBlank reports whether r may precede a BEGIN line. Concatenated files can have byte-order marks in the middle.
func isBlank(r rune) bool { return unicode.IsSpace(r) || r == '\uFEFF' }

// isContent reports whether a line outside all blocks looks like the start of base64 DER, so that a BEGIN line
// is missing. Every DER sequence longer than 127 bytes begins with "MI".
func isContent(line []byte) bool {
	line = bytes.TrimSpace(line)
	return len(line) >= 40 && bytes.HasPrefix(line, []byte("MI")) && bytes.IndexFunc(line, notBase64) < 0
}

func notBase64(r rune) bool {
	return (r < 'A' || r > 'Z') && (r < 'a' || r > 'z') && (r < '0' || r > '9') && r != '+' && r != '/' && r != '='
}

// block reads the PEM block that s.rest begins with, and advances past it. It checks the BEGIN and END lines itself,
// and hands encoding/pem this block alone, because that would skip a malformed one in silence.
func (s *scanner) block() (Block, error) {
	b := Block{Line: s.line}
	line, _, _ := bytes.Cut(s.rest[:min(len(s.rest), len(beginMarker)+maxLabel+len(dashes))], []byte("\n"))
	label, _, whole := strings.Cut(string(line[len(beginMarker):]), dashes)
	if !whole || strings.ContainsFunc(label, unicode.IsLower) {
		return b, fmt.Errorf("line %d begins a block, but is cut short or mistyped: it must read %sLABEL%s", s.line, beginMarker, dashes)
	}
	standardLabel := ""
	var err error
	if b.Kind, standardLabel, err = kindOf(label); err != nil {
		return b, fmt.Errorf("the block %q at line %d cannot be read: %w", label, b.Line, err)
	}
	s.skip(len(beginMarker) + len(label) + len(dashes))
	end := endMarker + label + dashes
	length := bytes.Index(s.rest, []byte(dashes))
	if length < 0 {
		return b, fmt.Errorf("the block %q at line %d has no end: %q is missing, so the file may be cut short", label, b.Line, end)
	}
	content := s.rest[:length]
	endLine := s.line + bytes.Count(content, []byte("\n"))
	if !bytes.HasPrefix(s.rest[length:], []byte(end)) {
		return b, fmt.Errorf("the block %q at line %d does not end as it must: line %d is not %q", label, b.Line, endLine, end)
	}
	alone := make([]byte, 0, len(content)+2*len(end)+8)
	alone = append(alone, beginMarker+label+dashes+"\n"...)
	alone = append(append(alone, bytes.TrimLeft(content, blanks)...), "\n"+end+"\n"...)
	decoded, _ := pem.Decode(alone)
	if decoded == nil {
		return b, fmt.Errorf("the block %q at line %d cannot be read: %w", label, b.Line, s.base64Error(content))
	}
	b.DER, b.label = decoded.Bytes, standardLabel
	b.encrypted = label == "ENCRYPTED PRIVATE KEY" || strings.Contains(decoded.Headers["Proc-Type"], "ENCRYPTED")
	s.skip(length + len(end))
	return b, nil
}

// base64Error returns why content, which begins at s.line, is not base64.
func (s *scanner) base64Error(content []byte) error {
	number := s.line
	for line := range bytes.Lines(content) {
		for _, r := range string(line) {
			if notBase64(r) && !strings.ContainsRune(blanks, r) && !bytes.ContainsRune(line, ':') { // a line with a colon is a header
				return fmt.Errorf("line %d holds %q, which is not base64", number, r)
			}
		}
		number++
	}
	return errors.New("a part of it is missing")
}
