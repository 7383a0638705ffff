package keyfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"holdfast/internal/lib/lazy"
)

// parseYAML parses a text that has one document.
func parseYAML(text []byte) (*yaml.Node, error) {
	if err := checkEntries(text); err != nil {
		return nil, err
	}
	var first, second yaml.Node
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	err := decoder.Decode(&first)
	switch {
	case errors.Is(err, io.EOF):
		return nil, errors.New("it is empty")
	case err != nil:
		return nil, err
	case !errors.Is(decoder.Decode(&second), io.EOF):
		return nil, errors.New("it has more than one document")
	}
	return first.Content[0], checkDroppedWords(&first, text)
}

// localTag matches a node that has a tag with a single "!", which may follow an anchor.
var localTag = lazy.Regexp(`^(&\S+\s+)?![^!]`)

// checkDroppedWords refuses texts such as "&copy 2026" and "! important". YAML takes their first word for an anchor
// or a tag, and drops it. The library keeps no trace of the tag "!", so it is looked up in the document's text.
func checkDroppedWords(root *yaml.Node, text []byte) (err error) {
	if !bytes.ContainsAny(text, "&!") {
		return nil
	}
	aliased := map[*yaml.Node]bool{}
	walk(root, func(n *yaml.Node) {
		if n.Alias != nil {
			aliased[n.Alias] = true
		}
	})
	line, column := 1, 1
	walk(root, func(n *yaml.Node) {
		for len(text) > 0 && (line < n.Line || line == n.Line && column < n.Column) {
			r, size := utf8.DecodeRune(text)
			if isLineBreak(r) && !bytes.HasPrefix(text, []byte("\r\n")) {
				line, column = line+1, 0
			}
			text, column = text[size:], column+1
		}
		hasLocalTag := len(text) > 0 && (text[0] == '&' || text[0] == '!') && localTag().Match(text)
		if err == nil && n.Kind == yaml.ScalarNode && (n.Anchor != "" && !aliased[n] || hasLocalTag) {
			err = fmt.Errorf("line %d: YAML drops a first word that begins with & or !; put the text in quotes, or remove that word", n.Line)
		}
	})
	return err
}

func isLineBreak(r rune) bool {
	return r == '\n' || r == '\r' || r == '\u0085' || r == '\u2028' || r == '\u2029'
}

// walk visits n and the nodes below it, in the order of the text.
func walk(n *yaml.Node, visit func(*yaml.Node)) {
	visit(n)
	for _, child := range n.Content {
		walk(child, visit)
	}
}

// jsonReader reads valid JSON. The YAML library refuses some of JSON's escapes.
type jsonReader struct {
	*json.Decoder
	text   []byte
	offset int64 // up to which lines counts
	lines  int

	nodes, maxEntries int64
}

func newJSONReader(text []byte) *jsonReader {
	r := &jsonReader{Decoder: json.NewDecoder(bytes.NewReader(text)), text: text, maxEntries: maxEntries()}
	r.UseNumber()
	return r
}

// line returns the number of the line that the reader has reached.
func (r *jsonReader) line() int {
	r.lines, r.offset = r.lines+bytes.Count(r.text[r.offset:r.InputOffset()], []byte("\n")), r.InputOffset()
	return r.lines + 1
}

// node reads the next JSON value and returns it as a YAML node with its line number.
func (r *jsonReader) node() (*yaml.Node, error) {
	if r.nodes++; r.nodes/2 > r.maxEntries {
		return nil, tooManyEntries(r.maxEntries)
	}
	token, err := r.Token()
	n := &yaml.Node{Kind: yaml.ScalarNode, Value: fmt.Sprint(token), Line: r.line()}
	switch token {
	case nil:
		n.Tag = "!!null"
	case json.Delim('{'), json.Delim('['):
		if n.Kind = yaml.MappingNode; token == json.Delim('[') {
			n.Kind = yaml.SequenceNode
		}
		for r.More() {
			child, err := r.node()
			if err != nil {
				return nil, err
			}
			n.Content = append(n.Content, child)
		}
		_, err = r.Token()
	}
	return n, err
}
