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
		return secondList(name)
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

// skipField skips the value of a field in which etcd writes no list.
func skipField(r *jsontext.Decoder, name string) error {
	for depth := r.StackDepth(); ; {
		switch token, err := r.ReadToken(); {
		case err != nil:
			return err
		case token.Kind() == '[':
			return secondList(name)
		case r.StackDepth() == depth:
			return nil
		}
	}
}

func secondList(name string) error {
	return fmt.Errorf(`%q has a second list: move all entries into one list "kvs", and remove the other lists`, name)
}
