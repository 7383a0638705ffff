package keyfile

import (
	"bytes"
	"encoding/base64"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// A dump is the JSON that etcdctl, etcd's gateway or Consul has written. Its format is decided once, and each format
// has a type with all its fields. So a misspelt field is refused: an absent value or lease has a meaning.

var errNoKeys = errors.New("it has no keys: check the prefix, and write it again without --count-only")

// strictFields takes the name of a field in any of the spellings that the programs use, but only a known one, and only
// once.
var strictFields = json.JoinOptions(json.RejectUnknownMembers(true), json.MatchCaseInsensitiveNames(true))

// dump has what the readers of all formats share.
type dump struct {
	*File
	text    []byte
	entries int // also those that File lacks
}

// parseDump reads a valid JSON text that is a response of etcd, or a list of entries.
func parseDump(text []byte, isList bool) (*File, error) {
	d := &dump{File: newFile(), text: text}
	d.Foreign = true
	read := readConsul
	switch {
	case !isList:
		read = readEtcdResponse
	case beginsWithEtcdEntry(text):
		read = readEtcdList
	}
	if err := read(d); err != nil {
		return nil, err
	}
	if d.entries == 0 {
		return nil, errNoKeys
	}
	d.Prefix = commonPrefix(d.Entries)
	return d.File, nil
}

// beginsWithEtcdEntry tells the list of a response, as "jq .kvs" leaves it, from one of Consul.
func beginsWithEtcdEntry(list []byte) bool {
	var first struct{ ModRevision jsontext.Value }
	r := jsontext.NewDecoder(bytes.NewReader(list))
	_, _ = r.ReadToken()                                                      // the bracket
	_ = json.UnmarshalDecode(r, &first, json.MatchCaseInsensitiveNames(true)) // the reader of the format reports a fault
	return first.ModRevision != nil
}

func commonPrefix(entries []Entry) (prefix string) {
	for i, e := range entries {
		if i == 0 {
			prefix = e.Key
		}
		for !strings.HasPrefix(e.Key, prefix) {
			prefix = prefix[:len(prefix)-1]
		}
	}
	return prefix
}

// decode reads the whole text into a strict type. Its error has the line.
func (d *dump) decode(into any) error {
	r := jsontext.NewDecoder(bytes.NewReader(d.text))
	if err := json.UnmarshalDecode(r, into, strictFields); err != nil {
		return fmt.Errorf("line %d: %w", lineAt(d.text, r.InputOffset()), plainError(err))
	}
	return nil
}

// plainError returns an error of the JSON library without the names of Go's types.
func plainError(err error) error {
	wrong, ok := errors.AsType[*json.SemanticError](err)
	switch {
	case !ok:
		return err
	case errors.Is(wrong.Err, json.ErrUnknownName):
		return fmt.Errorf("unknown field %q, which a dump of this format never has", wrong.JSONPointer.LastToken())
	case wrong.Err == nil:
		return wrongKind(wrong.JSONKind, wrong.JSONPointer)
	}
	return plainError(wrong.Err)
}

func wrongKind(kind jsontext.Kind, at jsontext.Pointer) error {
	names := map[jsontext.Kind]string{'{': "object", '[': "list", 't': "boolean", 'f': "boolean"}
	name, known := names[kind]
	if !known {
		name = kind.String()
	}
	return fmt.Errorf("a JSON %s has no place at %q in a dump of etcdctl or Consul", name, at)
}

// entryList is a list that hands on one entry at a time. So a wrong entry is refused before the next takes memory.
type entryList[Entry any] struct{ add func(*Entry) error }

// UnmarshalJSONFrom implements json.UnmarshalerFrom.
func (l *entryList[Entry]) UnmarshalJSONFrom(r *jsontext.Decoder) error {
	switch token, err := r.ReadToken(); {
	case err != nil || token.Kind() == 'n':
		return err
	case token.Kind() != '[':
		return fmt.Errorf("%q must be a list", r.StackPointer().LastToken())
	}
	for r.PeekKind() != ']' {
		var entry Entry
		if err := json.UnmarshalDecode(r, &entry); err != nil {
			return err
		}
		if err := l.add(&entry); err != nil {
			return err
		}
	}
	_, err := r.ReadToken()
	return err
}

// number is an integer of a dump. etcd's gateway writes it in quotes, and jq may round a large one.
type number struct{ present, isSet bool }

// UnmarshalJSONFrom implements json.UnmarshalerFrom.
func (n *number) UnmarshalJSONFrom(r *jsontext.Decoder) error {
	token, err := r.ReadToken()
	if err != nil || token.Kind() == 'n' {
		return err
	}
	value, err := strconv.ParseFloat(token.String(), 64)
	if err != nil {
		return fmt.Errorf("%q must be a number", r.StackPointer().LastToken())
	}
	*n = number{present: true, isSet: value != 0}
	return nil
}

// base64Value is the value of an entry. Consul's API writes null for an empty one.
type base64Value struct {
	text    string
	present bool
}

// UnmarshalJSONFrom implements json.UnmarshalerFrom.
func (v *base64Value) UnmarshalJSONFrom(r *jsontext.Decoder) error {
	v.present = true
	return json.UnmarshalDecode(r, &v.text)
}

func (v base64Value) decode() (string, error) {
	value, err := base64.StdEncoding.DecodeString(v.text)
	if err != nil {
		return "", errors.New("its value must be in base64, as etcdctl and Consul write it")
	}
	return string(value), nil
}

// aboutKey adds the key to the error of its entry, which may be nil.
func aboutKey(key string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("the key %q: %w", key, err)
}

func (f *File) warn(format string, args ...any) {
	f.Warnings = append(f.Warnings, fmt.Sprintf(format, args...))
}
