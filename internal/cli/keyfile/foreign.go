package keyfile

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"holdfast/internal/lib/shell"
)

// rangeResponse is the output of "etcdctl get -w json" without its list of keys.
type rangeResponse struct {
	Header *struct{}
	More   bool
}

// foreignEntry is one key in the output of "etcdctl get -w json" or "consul kv export".
type foreignEntry struct {
	Key         string // etcdctl writes base64, and Consul text
	Value       []byte
	ModRevision json.Number `json:"mod_revision"` // only etcdctl
	Lease       json.Number // only etcdctl
	Flags       json.Number // only Consul
}

// parseForeign reads the first list of a valid JSON text, one entry at a time. more says that the list is incomplete.
func parseForeign(text []byte, more bool) (*File, error) {
	f, r := &File{Values: map[string]string{}, Foreign: true}, newJSONReader(text)
	for token, err := r.Token(); err == nil && token != json.Delim('['); {
		token, err = r.Token()
	}
	var prefix string
	var leased, flagged, valueBytes int
	for first := true; r.More(); first = false {
		e, err := r.foreignEntry()
		if cmp.Or(e.Lease, "0") != "0" {
			leased++
		} else if err == nil {
			err = f.set(e.Key, string(e.Value))
		}
		if err != nil {
			return nil, fmt.Errorf("line %d: the key %q: %w", r.line(), e.Key, err)
		}
		if cmp.Or(e.Flags, "0") != "0" {
			flagged++
		}
		if first {
			prefix = e.Key
		}
		for !strings.HasPrefix(e.Key, prefix) {
			prefix = prefix[:len(prefix)-1]
		}
		valueBytes += len(e.Value)
	}
	if valueBytes == 0 {
		return nil, errors.New("it has no values: check the prefix, and write it again without --keys-only or --count-only")
	}
	if leased > 0 {
		f.Warnings = append(f.Warnings, fmt.Sprintf("left out %s with a lease, because such keys would never expire.", shell.Count(leased, "key")))
	}
	if flagged > 0 {
		f.Warnings = append(f.Warnings, fmt.Sprintf("the Consul flags of %s are not stored.", shell.Count(flagged, "key")))
	}
	if more {
		f.Warnings = append(f.Warnings, "the file was written with --limit, and lacks some keys of its range.")
	}
	f.Prefix = prefix
	_, err := r.Token() // More does not report a failed read
	return f, err
}

// foreignEntry reads the next entry, and decodes its key.
func (r *jsonReader) foreignEntry() (e foreignEntry, err error) {
	err = r.Decode(&e)
	switch wrong, isWrongType := errors.AsType[*json.UnmarshalTypeError](err); {
	case isWrongType:
		err = fmt.Errorf("a JSON %s has no place in an entry of etcdctl or Consul", wrong.Value)
	case err != nil:
	case e.ModRevision != "":
		e.Key, err = decodeBase64(e.Key)
	case e.Flags == "":
		err = errors.New(`an entry needs "mod_revision" as etcdctl writes it, or "flags" as Consul does`)
	}
	return e, err
}
