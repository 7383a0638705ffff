package keyfile

import (
	"bytes"
	"errors"
	"runtime"
	"slices"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"holdfast/internal/lib/lazy"
	"holdfast/internal/lib/parallel"
)

// The YAML library keeps a tree of the whole document, which is several times as large as the text, and uses one
// processor. So a large file is cut between its keys, and each piece is parsed as a file of its own, behind a copy of
// the lines up to "keys:".
//
// The places of the cuts are only guessed. The library proves each guess: a piece gets cutEntry as its last line, and
// must have that as the last entry of "keys". The parser was then between two entries at the cut, and not in a text, a
// list or another field. If anything fails, such as an alias of another piece's anchor, the file is parsed whole. So
// pieces change neither the meaning of a file nor its errors.

const (
	pieceBytes = 128 << 10
	// maxHeadBytes limits the lines up to "keys:", which each piece repeats.
	maxHeadBytes = 16 << 10
	// cutEntry is no entry of a valid file, because its key is empty.
	cutEntry = `"": ` + cutValue + "\n"
	cutValue = "cut"
)

// keysLine matches the line that opens the keys, with the comments after it. Its group is the first key's indentation.
var keysLine = lazy.Regexp(`(?m)^keys:[ \r]*\n(?: *(?:#.*)?\r?\n)*( +)`)

var errWrongCut = errors.New("the piece does not end between two keys")

// parsePieces parses a YAML file in pieces of about this size. It returns nil if the file must be parsed whole.
func parsePieces(text []byte, size int) *File {
	match := keysLine().FindSubmatchIndex(text[:min(len(text), maxHeadBytes)])
	if match == nil || len(text) <= size {
		return nil
	}
	head, indent := text[:match[2]], text[match[2]:match[3]]
	// The first piece is empty, which proves that the keys begin after the head.
	pieces := append([][]byte{nil}, cutPieces(text[len(head):], indent, size)...)
	whole := newFile()
	for len(pieces) > 0 {
		some := nextPieces(pieces)
		parsed, failures := make([]*File, len(some)), make([]error, len(some))
		parallel.Each(some, func(i int, piece []byte) {
			parsed[i], failures[i] = parsePiece(head, piece, indent, i == len(pieces)-1)
		})
		if errors.Join(failures...) != nil || whole.merge(parsed) != nil {
			return nil
		}
		pieces = pieces[len(some):]
	}
	return whole
}

// nextPieces returns the first pieces, as many as can be parsed at once. An entry has at least one byte, so their trees
// fit into the memory together.
func nextPieces(pieces [][]byte) [][]byte {
	count, room := 1, maxEntries()-int64(len(pieces[0]))
	for ; count < min(len(pieces), 2*runtime.GOMAXPROCS(0)); count++ {
		if room -= int64(len(pieces[count])); room < 0 {
			break
		}
	}
	return pieces[:count]
}

// cutPieces cuts a text before lines that look like the beginning of an entry.
func cutPieces(text, indent []byte, size int) (pieces [][]byte) {
	start, end := 0, 0
	for line := range bytes.Lines(text) {
		if beginsWithLetter(line) { // another field ends the keys
			break
		}
		if end-start >= size && beginsEntry(line, indent) {
			pieces, start = append(pieces, text[start:end]), end
		}
		end += len(line)
	}
	return append(pieces, text[start:])
}

// beginsEntry reports whether a line has exactly the indentation, and then a character that begins a name and cannot
// belong to the entry before it, as ":", "-" or a comment can.
func beginsEntry(line, indent []byte) bool {
	rest, indented := bytes.CutPrefix(line, indent)
	return indented && (beginsWithLetter(rest) || bytes.IndexAny(rest, `/"'?0123456789`) == 0)
}

func beginsWithLetter(text []byte) bool {
	first, _ := utf8.DecodeRune(text)
	return unicode.IsLetter(first)
}

// parsePiece parses one piece as a file. The last one has the rest of the file, such as "base64Keys".
func parsePiece(head, piece, indent []byte, isLast bool) (*File, error) {
	text := slices.Concat(head, piece)
	if !isLast {
		text = append(append(text, indent...), cutEntry...)
	}
	root, err := parseYAML(text)
	if err != nil {
		return nil, err
	}
	if !isLast && !removeCutEntry(root) {
		return nil, errWrongCut
	}
	return fileOf(root)
}

// removeCutEntry removes cutEntry from a document, if it ends with that as an entry of "keys".
func removeCutEntry(root *yaml.Node) bool {
	keys := lastValue(root, "keys")
	if keys == nil {
		return false
	}
	if value := lastValue(keys, ""); value == nil || value.Value != cutValue {
		return false
	}
	keys.Content = keys.Content[:len(keys.Content)-2]
	return true
}

// lastValue returns the value of the last entry of a mapping, if that entry has the name.
func lastValue(mapping *yaml.Node, name string) *yaml.Node {
	n := len(mapping.Content)
	if mapping.Kind != yaml.MappingNode || n == 0 || mapping.Content[n-2].Value != name {
		return nil
	}
	return mapping.Content[n-1]
}

// merge adds the keys of pieces to f.
func (f *File) merge(pieces []*File) error {
	for _, piece := range pieces {
		f.Prefix = piece.Prefix
		for _, e := range piece.Entries {
			if err := f.set(e.Key, e.Value); err != nil {
				return err
			}
		}
	}
	return nil
}
