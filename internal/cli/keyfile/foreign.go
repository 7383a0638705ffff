package keyfile

import (
	"bytes"
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"strings"

	"holdfast/internal/lib/shell"
)

// loadAsWritten is the advice for a dump of etcdctl that somebody has made readable.
const loadAsWritten = "load the file as etcdctl wrote it, with keys and values in base64"

var errNoKeys = errors.New("it has no keys: check the prefix, and write it again without --count-only")

// foreignEntry is one key in the output of "etcdctl get -w json" or "consul kv export". It lists all their fields,
// so that a misspelt one is refused: an absent value or lease has a meaning.
type foreignEntry struct {
	Key   string // etcdctl writes base64, and Consul text
	Value foreignValue

	// Only etcdctl writes these.
	ModRevision    json.Number `json:"mod_revision"`
	CreateRevision json.Number `json:"create_revision"`
	Version, Lease json.Number

	Flags                json.Number // only Consul, whose import does not need it
	Namespace, Partition string      // only Consul

	// Only Consul's HTTP API writes these.
	CreateIndex, ModifyIndex, LockIndex json.Number
	Session                             string

	// wasReadable says that the key may have been a name, such as /app/key, which is valid base64 by chance.
	wasReadable bool
}

// foreignValue is a value in base64, or null.
type foreignValue struct {
	bytes   []byte
	present bool
}

// UnmarshalJSON implements json.Unmarshaler.
func (v *foreignValue) UnmarshalJSON(text []byte) error {
	v.present = true
	err := json.Unmarshal(text, &v.bytes)
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok && wrong.Value == "string" {
		return errors.New("its value must be in base64, as etcdctl and Consul write it")
	}
	return err
}

// isUnmarked reports whether e has no field that tells which program has written it.
func (e *foreignEntry) isUnmarked() bool { return e.ModRevision == "" && e.Flags == "" }

// space names the namespace of Consul that e is from.
func (e *foreignEntry) space() string {
	return cmp.Or(e.Partition, "default") + "/" + cmp.Or(e.Namespace, "default")
}

// parseForeign reads the list of keys in a valid JSON text, one entry at a time. more says that it is incomplete.
func parseForeign(text []byte, more bool) (*File, error) {
	f := &File{Values: map[string]string{}, Foreign: true, MayBeKeysOnly: true}
	r := jsontext.NewDecoder(&boundedReader{text: bytes.NewReader(text)})
	switch found, err := enterList(r); {
	case err != nil:
		return nil, fmt.Errorf("line %d: %w", lineAt(text, r.InputOffset()), err)
	case !found:
		return nil, errNoKeys
	}
	var prefix, space string
	var entries, leased, flagged, ambiguous, readable int
	var ofEtcdctl bool      // etcdctl has written one of the entries
	var firstUnmarked int64 // where the first unmarked entry ends
	for ; r.PeekKind() != ']' && r.PeekKind() != 0; entries++ {
		e, err := readForeignEntry(r)
		if entries == 0 {
			prefix, space = e.Key, e.space()
		}
		switch {
		case err != nil:
		case e.space() != space:
			err = fmt.Errorf("it is from Consul's partition and namespace %q, and the first key from %q: "+
				"export each namespace alone, and give its keys a prefix of their own", e.space(), space)
		case cmp.Or(e.Lease, "0") != "0":
			leased++
		default:
			err = f.set(e.Key, string(e.Value.bytes))
		}
		if err != nil {
			return nil, fmt.Errorf("line %d: the key %q: %w", lineAt(text, r.InputOffset()), e.Key, err)
		}
		if cmp.Or(e.Flags, "0") != "0" {
			flagged++
		}
		if e.isUnmarked() && isBase64OfText(e.Key) {
			ambiguous++
		}
		if e.isUnmarked() && firstUnmarked == 0 {
			firstUnmarked = r.InputOffset()
		}
		if ofEtcdctl = ofEtcdctl || e.ModRevision != ""; ofEtcdctl && firstUnmarked > 0 {
			// The key of an unmarked entry is read as text, but whoever edits a dump of etcdctl may mean base64.
			return nil, fmt.Errorf(`line %d: an entry lacks "mod_revision", which others have: `+
				`add "mod_revision": 1, and write its key in base64`, lineAt(text, firstUnmarked))
		}
		if e.wasReadable {
			readable++
		}
		for !strings.HasPrefix(e.Key, prefix) {
			prefix = prefix[:len(prefix)-1]
		}
		f.MayBeKeysOnly = f.MayBeKeysOnly && e.ModRevision != "" && !e.Value.present
	}
	if err := leaveList(r); err != nil {
		return nil, fmt.Errorf("line %d: %w", lineAt(text, r.InputOffset()), err)
	}
	switch entries {
	case 0:
		return nil, errNoKeys
	case ambiguous:
		return nil, errors.New(`its keys may be base64 or text: an entry needs "mod_revision" as etcdctl writes it, ` +
			`or "flags" as Consul does`)
	case readable:
		return nil, fmt.Errorf(`its keys seem to be decoded already: %s. If the keys are really binary, write the `+
			`file with "holdfast export"`, loadAsWritten)
	}
	if leased > 0 {
		f.warn("left out %s with a lease, because such keys would never expire.", shell.Count(leased, "key"))
	}
	if flagged > 0 {
		f.warn("the Consul flags of %s are not stored.", shell.Count(flagged, "key"))
	}
	if more {
		f.warn("the file was written with --limit, and lacks some keys of its range.")
	}
	if f.MayBeKeysOnly {
		f.warn("all values are empty, as in a file that was written with --keys-only.")
	}
	f.Prefix = prefix
	return f, nil
}

func (f *File) warn(format string, args ...any) {
	f.Warnings = append(f.Warnings, fmt.Sprintf(format, args...))
}

func isBase64OfText(text string) bool {
	decoded, err := decodeBase64(text)
	return err == nil && IsText(decoded)
}

// strictFields takes the name of a field in any case, as Consul's formats need, but only a known one, and only once.
var strictFields = jsonv2.JoinOptions(json.DefaultOptionsV1(),
	jsonv2.RejectUnknownMembers(true), jsontext.AllowDuplicateNames(false))

// readForeignEntry reads the next entry, and decodes its key.
func readForeignEntry(r *jsontext.Decoder) (e foreignEntry, err error) {
	err = jsonv2.UnmarshalDecode(r, &e, strictFields)
	switch wrong, isWrongType := errors.AsType[*json.UnmarshalTypeError](err); {
	case isWrongType:
		err = fmt.Errorf("a JSON %s has no place in an entry of etcdctl or Consul", wrong.Value)
	case err != nil:
	case e.ModRevision != "":
		written := e.Key
		if e.Key, err = decodeBase64(written); err != nil {
			return foreignEntry{Key: written}, errors.New("it is not in base64: " + loadAsWritten)
		}
		e.wasReadable = !IsText(e.Key) && !strings.ContainsAny(written, "+=")
	case !e.isUnmarked():
	case !e.Value.present:
		err = errors.New(`an entry needs "value", in base64`)
	case !IsText(string(e.Value.bytes)): // words such as "true" and "8080" are valid base64
		err = errors.New(`its value must be base64, and does not decode to text; if it is binary, add "flags": 0`)
	}
	return e, err
}
