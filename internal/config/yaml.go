package config

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"go.yaml.in/yaml/v3"
)

// shape is the type of a value in the file.
type shape int

const (
	absent shape = iota
	scalar
	list
	mapping
)

// value is a value of a configuration file.
type value struct {
	shape shape
	line  int // where the value begins; for a value in a mapping, where its key is

	text string // of a scalar: as typed, without quotes
	read any    // of a scalar: its value in YAML 1.1, which is nil, a bool, a json.Number or a string

	list []value          // of a list
	keys map[string]value // of a mapping
}

// String returns the value as it is named in messages.
func (v value) String() string {
	return [...]string{"absent", v.text, "a list", "a mapping"}[v.shape]
}

// isEmpty reports whether a key has no value. etcd's sample file lists many settings without one.
func (v value) isEmpty() bool {
	switch v.shape {
	case scalar:
		return v.read == nil || v.text == ""
	case list:
		return len(v.list) == 0
	}
	return v.shape == absent
}

const (
	maxValues = 10_000 // maximal number of values in a file; an alias counts as all values for which it stands
	maxDepth  = 100    // maximal nesting of lists and mappings
)

// readDocument reads the first document of a file, which must be a mapping from names to values.
func (c *Config) readDocument(path, text string) (keys map[string]value, warnings []Warning, err error) {
	decoder := yaml.NewDecoder(strings.NewReader(text))
	var document yaml.Node
	err = decoder.Decode(&document)
	if errors.Is(err, io.EOF) {
		return nil, []Warning{nothingSet(path)}, nil
	}
	if err != nil {
		return nil, nil, notYAML(text, err)
	}
	r := documentReader{left: maxValues}
	top, err := r.value(document.Content[0], 0)
	switch {
	case err != nil:
		return nil, nil, err
	case top.shape != mapping && !top.isEmpty():
		return nil, nil, fileError(top.line, "this is not a mapping of names to values: write one \"name: value\" a line, where name is that of a flag")
	}
	if len(top.keys) == 0 {
		warnings = append(warnings, nothingSet(path))
	}
	if err := decoder.Decode(new(yaml.Node)); !errors.Is(err, io.EOF) {
		warnings = append(warnings, Warning(fmt.Sprintf("The configuration file %s has several documents, with --- between them; only the first one counts.", path)))
		c.lost = append(c.lost, protectionsInLaterDocuments(text, document.Line, path)...)
	}
	return top.keys, warnings, nil
}

func nothingSet(path string) Warning {
	return Warning(fmt.Sprintf("The configuration file %s sets nothing, so that every setting has its default.", path))
}

// notYAML returns the error for a file that is not valid YAML, with the line.
func notYAML(text string, err error) error {
	message := strings.TrimPrefix(err.Error(), "yaml: ")
	line := 1 // the library names every line but the first
	if _, scanErr := fmt.Sscanf(message, "line %d:", &line); scanErr == nil {
		_, message, _ = strings.Cut(message, ": ")
	} else if name, _, ok := strings.Cut(strings.TrimPrefix(message, "unknown anchor '"), "' referenced"); ok {
		before, _, _ := strings.Cut(text, "*"+name)
		return fileError(1+strings.Count(before, "\n"), "*%s refers to a value marked &%[1]s, and there is none before it; a string that begins with * needs quotes", name)
	}
	if strings.HasSuffix(message, "alphabetic or numeric character") {
		return fileError(line, "a string that begins with * or & needs quotes, such as \"*\"")
	}
	lines := strings.Split(strings.ReplaceAll(text, "\r\n", "\n"), "\n")
	for i := max(0, line-2); i < min(len(lines), line+1); i++ { // the mistake may be in the line before or after
		switch indent := lines[i][:len(lines[i])-len(strings.TrimLeft(lines[i], " \t"))]; {
		case strings.Contains(indent, "\t"):
			return fileError(i+1, "the line begins with a tab: YAML allows only spaces there")
		case strings.Contains(lines[i], "\u00A0"):
			return fileError(i+1, "there is a no-break space (U+00A0), which is common in text copied from a web page: replace it with a normal space")
		}
	}
	return fileError(line, "this is not understood: %s. It must be YAML with one \"name: value\" a line, where name is that of a flag", message)
}

type documentReader struct{ left int }

// value converts a YAML node. It limits depth and number, because aliases can expand without bound.
func (r *documentReader) value(n *yaml.Node, depth int) (value, error) {
	if r.left--; r.left < 0 || depth > maxDepth {
		return value{}, fileError(n.Line, "the values are nested too deeply, or there are too many: a file may have %d values, nested %d deep", maxValues, maxDepth)
	}
	switch n.Kind {
	case yaml.AliasNode:
		v, err := r.value(n.Alias, depth+1)
		v.line = n.Line
		return v, err
	case yaml.SequenceNode:
		v := value{shape: list, line: n.Line}
		for _, item := range n.Content {
			one, err := r.value(item, depth+1)
			if err != nil {
				return value{}, err
			}
			v.list = append(v.list, one)
		}
		return v, nil
	case yaml.MappingNode:
		return r.mapping(n, depth)
	}
	return scalarValue(n)
}

// mapping reads names and values. The mapping's own keys have precedence over those from a merge key (<<).
func (r *documentReader) mapping(n *yaml.Node, depth int) (value, error) {
	v := value{shape: mapping, line: n.Line, keys: make(map[string]value, len(n.Content)/2)}
	var merged []value
	for i := 0; i < len(n.Content); i += 2 {
		key := n.Content[i]
		if key.Kind == yaml.AliasNode {
			key = key.Alias
		}
		one, err := r.value(n.Content[i+1], depth+1)
		if err != nil {
			return value{}, err
		}
		one.line = n.Content[i].Line
		first, twice := v.keys[key.Value]
		switch {
		case key.Kind != yaml.ScalarNode:
			return value{}, fileError(one.line, "expected the name of a setting, but found a list or a mapping")
		case key.Tag == "!!merge" && one.shape == list:
			merged = append(merged, one.list...)
		case key.Tag == "!!merge":
			merged = append(merged, one)
		case twice:
			return value{}, fileError(one.line, "%s is set twice, first in line %d: remove one of the two", key.Value, first.line)
		default:
			v.keys[key.Value] = one
		}
	}
	for _, from := range merged {
		if from.shape != mapping {
			return value{}, fileError(from.line, "the value of the merge key << must be a mapping")
		}
		for name, one := range from.keys {
			if _, own := v.keys[name]; !own {
				v.keys[name] = one
			}
		}
	}
	return v, nil
}

// scalarValue converts a scalar node. Only a plain one can be a number, bool or null; quoted, block and !!str are text.
func scalarValue(n *yaml.Node) (value, error) {
	v := value{shape: scalar, line: n.Line, text: n.Value, read: n.Value}
	switch {
	case n.Style&yaml.TaggedStyle != 0 && n.ShortTag() == "!!binary":
		if err := n.Decode(&v.text); err != nil {
			return value{}, fileError(n.Line, "this is marked as !!binary, but is not written in Base64")
		}
		v.read = v.text
	case n.Style&(yaml.LiteralStyle|yaml.FoldedStyle) != 0:
		v.text = strings.TrimRight(n.Value, "\n") // a block ends with a line break that does not belong to the text
	case n.Style&(yaml.DoubleQuotedStyle|yaml.SingleQuotedStyle) != 0, n.Style&yaml.TaggedStyle != 0 && n.ShortTag() == "!!str":
	default:
		v.read = readPlain(n.Value)
	}
	return v, nil
}
