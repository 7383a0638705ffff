package keyfile

import (
	"encoding/json/jsontext"
	"fmt"
	"strings"
)

// rangeResponse is the output of "etcdctl get -w json" without its list of keys.
type rangeResponse struct {
	Header *struct{}
	More   bool
}

// enterList reads a dump up to the first entry of its list. Consul writes only that list, and etcdctl a response
// around it, which lacks the list if it has no keys.
func enterList(r *jsontext.Decoder) (found bool, err error) {
	if r.PeekKind() == '{' {
		if _, err := r.ReadToken(); err != nil {
			return false, err
		}
		if name, err := skipToList(r); name == "" {
			return false, err
		}
	}
	_, err = r.ReadToken()
	return err == nil, err
}

// leaveList reads what follows the last entry of the list.
func leaveList(r *jsontext.Decoder) error {
	if _, err := r.ReadToken(); err != nil { // this also reports a read that has failed in PeekKind
		return err
	}
	if r.StackDepth() == 0 {
		return nil
	}
	name, err := skipToList(r)
	if name != "" {
		return fmt.Errorf(`%q is a second list: move all entries into one list "kvs", and remove the other`, name)
	}
	return err
}

// skipToList reads the fields of a response up to the next list of keys, and returns the name of that list. The name
// is empty at the end of the response. An unknown field is refused, because it may hold keys that would not be loaded.
func skipToList(r *jsontext.Decoder) (name string, err error) {
	for {
		token, err := r.ReadToken()
		if err != nil || token.Kind() == '}' {
			return "", err
		}
		switch name = token.String(); strings.ToLower(name) {
		case "header", "more", "count", "deleted":
		case "kvs", "prev_kvs", "prevkvs": // of "get", and of "del --prev-kv" in both spellings of protobuf's JSON
			if r.PeekKind() == '[' {
				return name, nil
			}
			if r.PeekKind() != 'n' {
				return "", fmt.Errorf("%q must be a list", name)
			}
		default:
			return "", fmt.Errorf(`unknown field %q: remove it, and move any keys into the list "kvs"`, name)
		}
		if err := skipField(r, name); err != nil {
			return "", err
		}
	}
}

// skipField skips a field that cannot hold an entry: a single value, or the header, which is an object of single
// values. The names in the header are not checked, because a later etcd may add one.
func skipField(r *jsontext.Decoder, name string) error {
	depth := r.StackDepth()
	deepest := depth
	if strings.EqualFold(name, "header") {
		deepest++
	}
	for {
		switch _, err := r.ReadToken(); {
		case err != nil:
			return err
		case r.StackDepth() > deepest:
			return fmt.Errorf(`etcd writes no such list or object in %q: move any keys into the list "kvs", `+
				`and remove that list or object`, name)
		case r.StackDepth() == depth:
			return nil
		}
	}
}
