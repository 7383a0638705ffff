// Package keyfile reads and writes the files of the commands export and load.
package keyfile

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"holdfast/internal/lib/charset"
	"holdfast/internal/lib/decompress"
)

// MaxBytes is the size limit of a file of export and load. load holds it in memory.
const MaxBytes = 64 << 20

// Formats tells a user which files Parse reads.
const Formats = `load reads the YAML or JSON of "holdfast export", and the JSON of "etcdctl get -w json" or ` +
	`"consul kv export". For example:
  prefix: /app/
  keys:
    /app/colour: blue`

// File is the content of a file of export and load. JSON has the same fields as YAML:
//
//	prefix: /app/
//	revision: 42
//	keys:
//	  /app/colour: blue
//	  /app/icon: {base64: AAEC}
//	base64Keys:          # keys that are not text
//	  L2FwcC//: blue
type File struct {
	Prefix  string
	Entries []Entry // in the order of the file

	Foreign  bool     // etcdctl or Consul wrote the file, so Prefix is only what its keys have in common
	Warnings []string // about what Entries lacks
	size     int      // of the keys and values that were parsed
	maxKeys  int64
	keys     map[string]bool // of Entries; nil while they are in order

	// MayBeKeysOnly says that etcdctl wrote the file, and that no key has a value. It writes the same for empty values
	// and with --keys-only.
	MayBeKeysOnly bool
}

// Entry is a key with its value.
type Entry struct{ Key, Value string }

func newFile() *File { return &File{maxKeys: maxEntries()} }

// IsText reports whether an editor can show and save s unchanged.
func IsText(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, func(r rune) bool { return unicode.IsControl(r) && !strings.ContainsRune("\t\r\n", r) })
}

// ReadText reads a file of at most limit bytes that any editor has saved.
func ReadText(path string, limit int64) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return ReadAllText(file, limit)
}

// Read reads and parses a file for load, which gzip or zstd may have compressed.
func Read(file io.Reader) (*File, error) {
	unpacked, err := decompress.NewReader(file)
	if err != nil {
		return nil, err
	}
	defer unpacked.Close()
	text, err := ReadAllText(unpacked, MaxBytes)
	if err != nil {
		return nil, err
	}
	return Parse(text)
}

// ReadAllText is like ReadText, for a stream.
func ReadAllText(r io.Reader, limit int64) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(charset.NewReader(r), limit+1))
	switch {
	case err != nil:
		return nil, err
	case int64(len(text)) > limit:
		return nil, fmt.Errorf("it is larger than %d MiB", limit>>20)
	case !utf8.Valid(text):
		return nil, fmt.Errorf("it is not UTF-8 or UTF-16: save it as UTF-8; %w", decompress.ErrFormat)
	}
	return text, nil
}

// Parse reads JSON or YAML. Every value is the text that was typed, also if it looks like a number.
// It refuses a file that does not fit into the memory limit of the process: see LimitMemory.
func Parse(text []byte) (*File, error) {
	if start := bytes.TrimSpace(text); len(start) > 0 && (start[0] == '{' || start[0] == '[') {
		var response struct{ Header *struct{} } // only a response of etcd has one
		if syntax, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(text, &response)); ok {
			return nil, fmt.Errorf("line %d: %w", lineAt(text, syntax.Offset), syntax)
		}
		if start[0] == '[' || response.Header != nil {
			return parseDump(text, start[0] == '[')
		}
		root, err := newJSONReader(text).node()
		if err != nil {
			return nil, err
		}
		return fileOf(root)
	}
	if err := checkComplete(text); err != nil {
		return nil, err
	}
	if f := parsePieces(text, pieceBytes); f != nil {
		return f, nil
	}
	root, err := parseYAML(text)
	if err != nil {
		return nil, err
	}
	return fileOf(root)
}

func lineAt(text []byte, offset int64) int { return 1 + bytes.Count(text[:offset], []byte("\n")) }

// fileOf checks a parsed document, and returns its content.
func fileOf(root *yaml.Node) (*File, error) {
	f := newFile()
	if root.Kind != yaml.MappingNode {
		return nil, errors.New("its format is not supported")
	}
	fields, err := fieldsOf(root)
	if err != nil {
		return nil, err
	}
	if fields["prefix"] == nil || fields["prefix"].Kind != yaml.ScalarNode || fields["keys"] == nil {
		return nil, errors.New(`it needs the fields "prefix" and "keys", as "holdfast export" writes them; files of etcdctl need "get -w json"`)
	}
	if f.Prefix = fields["prefix"].Value; fields["prefix"].Tag == "!!null" { // --delete would take it for all keys
		return nil, errors.New(`the prefix is missing; write "" for all keys`)
	}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		switch name {
		case "prefix", "revision":
		case "keys", "base64Keys":
			err = f.add(fields[name], name == "base64Keys")
		default:
			err = fmt.Errorf("line %d: the field %q is unknown; keys must be indented below \"keys\"", fields[name].Line, name)
		}
		if err != nil {
			return nil, err
		}
	}
	return f, nil
}

// add adds the keys and values of a YAML mapping to f. With base64Keys, its
// names are decoded from base64.
func (f *File) add(mapping *yaml.Node, base64Keys bool) error {
	if err := checkMapping(mapping); err != nil {
		return err
	}
	for pair := range slices.Chunk(mapping.Content, 2) {
		name, key, n := pair[0], pair[0].Value, cmp.Or(pair[1].Alias, pair[1])
		var badKey, badValue error
		if base64Keys {
			key, badKey = decodeBase64(key)
		}
		value := n.Value
		switch {
		case n.Kind == yaml.MappingNode && len(n.Content) == 2 && n.Content[0].Value == "base64" && n.Content[1].Kind == yaml.ScalarNode && n.Content[1].Tag != "!!null":
			value, badValue = decodeBase64(n.Content[1].Value)
		case n.Tag == "!!binary":
			value, badValue = decodeBase64(value)
		case n.Kind != yaml.ScalarNode || n.Style&yaml.TaggedStyle != 0 || n.Tag == "!!null": // such as #00ff00, which is a comment
			badValue = errors.New("a value must be a text or {base64: TEXT}; put it in quotes, also if it is empty or begins with #")
		}
		badEntry := f.set(key, value)
		if name.Kind != yaml.ScalarNode || badKey == nil && errors.Is(badEntry, errTwice) {
			return badName(name)
		}
		if err := cmp.Or(badKey, badValue, badEntry); err != nil {
			return fmt.Errorf("line %d: the key %q: %w", n.Line, key, err)
		}
	}
	return nil
}

var errTwice = errors.New("it is there twice")

// set adds one key to f.
func (f *File) set(key, value string) error {
	f.size += len(key) + len(value)
	switch {
	case f.has(key):
		return errTwice
	case key == "" || !strings.HasPrefix(key, f.Prefix):
		return fmt.Errorf("it must begin with the prefix %q, and must not be empty", f.Prefix)
	case int64(len(f.Entries)) == f.maxKeys:
		return tooManyEntries(f.maxKeys)
	case f.size > MaxBytes:
		return fmt.Errorf("with the aliases written out, the file is larger than %d MiB: split it", MaxBytes>>20)
	}
	if f.Entries = append(f.Entries, Entry{key, value}); f.keys != nil {
		f.keys[key] = true
	}
	return nil
}

// has reports whether f has a key. The keys of an export are in order, and so need no map. One with a million keys
// outgrows the processor's caches.
func (f *File) has(key string) bool {
	if f.keys == nil {
		if len(f.Entries) == 0 || f.Entries[len(f.Entries)-1].Key < key {
			return false
		}
		f.keys = make(map[string]bool, len(f.Entries))
		for _, e := range f.Entries {
			f.keys[e.Key] = true
		}
	}
	return f.keys[key]
}

func decodeBase64(text string) (string, error) {
	b, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(text), ""))
	return string(b), err
}

func checkMapping(n *yaml.Node) error {
	if n.Kind != yaml.MappingNode {
		return fmt.Errorf("line %d: expected names with values, or {} for none", n.Line)
	}
	return nil
}

func badName(name *yaml.Node) error {
	return fmt.Errorf("line %d: the name %q is there twice, or is not a text", name.Line, name.Value)
}

// fieldsOf returns the values of a mapping by their names.
func fieldsOf(n *yaml.Node) (map[string]*yaml.Node, error) {
	if err := checkMapping(n); err != nil {
		return nil, err
	}
	fields := map[string]*yaml.Node{}
	for pair := range slices.Chunk(n.Content, 2) {
		name, value := pair[0], pair[1]
		if name.Kind != yaml.ScalarNode || fields[name.Value] != nil {
			return nil, badName(name)
		}
		if fields[name.Value] = value; value.Alias != nil {
			fields[name.Value] = value.Alias
		}
	}
	return fields, nil
}
